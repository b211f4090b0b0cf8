"""Keeps the result of a job in memory until it is stored.

If the commit fails, the job's next attempt only repeats the change and its write. So neither an
outage of the database nor a full value repeats a side effect.
"""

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
        """Keeps a result for KEPT_RESULT_SECONDS from now."""
        with self._guard:
            self._by_token.pop(token, None)
            self._by_token[token] = Kept(result, time.monotonic() + KEPT_RESULT_SECONDS)

    def find(self, token: str) -> Kept | None:
        """Returns the kept result of a job, or None.

        It first discards all expired results. A job that has moved or was canceled has no next
        attempt in this process, so nothing else would free its result.
        """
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
