"""Counts the running calls of a State for threads, so that close can wait for them."""

import threading

from ._deadline_lock import Turn, is_in_turn
from ._error import closed_error


class Gate:
    def __init__(self, kind: str) -> None:
        self._kind = kind
        self._guard = threading.Lock()
        self._is_open = True
        self._running = 0
        self._waiting: list[threading.Event] = []  # one for each call of close

    def enter(self, own: Turn | None) -> None:
        """own is the turn in the call's headers. close lets on_deadline finish its turn."""
        with self._guard:
            if not self._is_open and not is_in_turn(own):
                raise closed_error(self._kind)
            self._running += 1

    def __enter__(self) -> None:
        """A with statement follows enter, and ends with leave."""

    def __exit__(self, *_: object) -> None:
        self.leave()

    def leave(self) -> None:
        with self._guard:
            self._running -= 1
            while self._waiting and not self._running:
                self._waiting.pop().set()

    def close(self) -> None:
        """Rejects further calls, and waits for the running ones."""
        # An earlier event could precede gevent's patches, and would then block all greenlets.
        is_empty = threading.Event()
        with self._guard:
            self._is_open = False
            if not self._running:
                return
            self._waiting.append(is_empty)
        is_empty.wait()

    def open(self) -> None:
        self._is_open = True
