"""Keeps track of the running calls of watch.

A watch is woken when its key's value may have changed, and is ended when its key stops.
"""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ._agent import Agent
from ._error import StateError, copy_of, not_stored
from ._link import Frame, Link
from ._owner import Owner


class Watch:
    """One call of watch.

    It has no queue of values, but reads the current one after each wake. So a slow caller skips
    values.
    """

    def __init__(self, owner: Owner, wake: Callable[[], None]) -> None:
        self.owner = owner
        self.wake = wake
        self._last: str | None = None
        self._error: StateError | None = None

    def end(self, error: StateError) -> None:
        self._error = self._error or copy_of(error)
        self.wake()

    def reject_ended(self) -> None:
        if self._error:
            raise self._error

    def is_new(self, text: str) -> bool:
        last, self._last = self._last, text
        return text != last


class Watches:
    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        # The lock is reentrant because the garbage collector may close an abandoned iterator of
        # watch, and so remove its Watch, in a thread that already holds the lock.
        self._guard = threading.RLock()
        self._by_identity: dict[str, set[Watch]] = {}
        # The link on which each key has an open call "outlast". The agent replies only when the key
        # stops, so all watches of a key share one call.
        self._outlasting: dict[Owner, Link] = {}

    @contextmanager
    def add(self, owner: Owner, wake: Callable[[], None]) -> Iterator[Watch]:
        """Registers a watch. Call it before the first read, so that the watch misses no write."""
        watch = Watch(owner, wake)
        with self._guard:
            watches = self._by_identity.setdefault(owner.identity, set())
            watches.add(watch)
        try:
            yield watch
        finally:
            with self._guard:
                watches.discard(watch)
                if not watches:
                    del self._by_identity[owner.identity]

    def end_at_stop(self, owner: Owner) -> None:
        """Makes the watches of a key end when the key begins to stop. Call it after a read.

        A key moves only after its last request, so a request that kept watching would delay that.
        """
        link = self._agent.link
        if link is None or self._outlasting.get(owner) is link:
            return
        self._outlasting[owner] = link

        def end(reply: Frame) -> None:
            # Remove the call first, so that a watch that starts from now on makes a new one.
            self._outlasting.pop(owner, None)
            failure = reply.get("error")
            reason = failure or "the key is moving, or was released"
            message = f"the watch of {owner.identity} has ended: {reason}"
            for watch in self._of(owner.identity):
                if watch.owner == owner:
                    watch.end(not_stored(message, has_moved=not failure))

        link.call({"op": "outlast", **owner.fields()}, end)

    def wake(self, identity: str) -> None:
        if identity in self._by_identity:
            for watch in self._of(identity):
                watch.wake()

    def end_all(self, error: StateError) -> None:
        for identity in list(self._by_identity):
            for watch in self._of(identity):
                watch.end(error)

    def _of(self, identity: str) -> list[Watch]:
        with self._guard:
            return list(self._by_identity.get(identity, ()))
