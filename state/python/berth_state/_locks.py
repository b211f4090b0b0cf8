"""Rule 1 for threads: one lock for each key."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from weakref import WeakValueDictionary

from ._error import not_stored
from ._limits import TIMEOUT_SECONDS


class Locks:
    def __init__(self) -> None:
        self._guard = threading.Lock()
        # A lock exists only while a thread holds it or waits for it.
        self._locks: WeakValueDictionary[str, threading.Lock] = WeakValueDictionary()

    @contextmanager
    def hold(self, identity: str) -> Iterator[None]:
        with self._guard:
            lock = self._locks.setdefault(identity, threading.Lock())
        # Nothing can interrupt the holder's statement. If that hangs, the other threads stay free.
        if not lock.acquire(timeout=TIMEOUT_SECONDS):
            raise not_stored(f"{identity} is still busy after {TIMEOUT_SECONDS} s")
        try:
            yield
        finally:
            lock.release()
