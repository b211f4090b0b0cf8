"""Keeps the results of jobs whose commit has failed, so that the next attempt only commits."""

import threading
import time
from typing import Any, NamedTuple

from ._limits import KEPT_RESULT_SECONDS


class Kept(NamedTuple):
    result: Any
    end: float


class KeptResults:
    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._by_token: dict[str, Kept] = {}  # oldest first

    def keep(self, token: str, result: object) -> None:
        with self._guard:
            self._by_token.pop(token, None)
            self._by_token[token] = Kept(result, time.monotonic() + KEPT_RESULT_SECONDS)

    def find(self, token: str) -> Kept | None:
        """Also frees the results of jobs that have moved, or were canceled."""
        with self._guard:
            while self._by_token:
                oldest, kept = next(iter(self._by_token.items()))
                if kept.end > time.monotonic():
                    break
                del self._by_token[oldest]
            return self._by_token.get(token)

    def drop(self, token: str) -> None:
        with self._guard:
            self._by_token.pop(token, None)
