"""Rule 1 for threads: one lock for each key."""

import threading
from weakref import WeakValueDictionary

from ._error import not_stored
from ._limits import TIMEOUT_SECONDS


class Locks:
    def __init__(self) -> None:
        self._guard = threading.Lock()
        # A lock exists only while a thread holds it or waits for it.
        self._locks: WeakValueDictionary[str, threading.Lock] = WeakValueDictionary()

    def hold(self, identity: str) -> "Held":
        """Waits for the lock. Pass the result to a with statement."""
        with self._guard:
            lock = self._locks.setdefault(identity, threading.Lock())
        # Nothing can interrupt the holder's statement. If that hangs, the other threads stay free.
        if not lock.acquire(timeout=TIMEOUT_SECONDS):
            raise not_stored(f"{identity} is still busy after {TIMEOUT_SECONDS} s")
        return Held(lock)


class Held:
    """Is no generator, because contextmanager would add a tenth to a small update."""

    def __init__(self, lock: "threading.Lock | threading.Semaphore") -> None:
        self._lock = lock

    def __enter__(self) -> None:
        pass

    def __exit__(self, *_: object) -> None:
        self._lock.release()
