"""Knows the watches of each key, and wakes them once its value may have changed, or it stops."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ._agent import Agent
from ._error import StateError, copy_of, not_stored
from ._link import Frame, Link
from ._owner import Owner


class Watch:
    """One call of watch. It reads the value after each wake, so a slow caller skips some."""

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
        # The collector may close an abandoned iterator in a thread that holds this lock.
        self._guard = threading.RLock()
        self._by_identity: dict[str, set[Watch]] = {}
        # The agent replies to outlast only at the key's stop, so all its watches share one call.
        self._outlasting: dict[Owner, Link] = {}

    @contextmanager
    def add(self, owner: Owner, wake: Callable[[], None]) -> Iterator[Watch]:
        """Precedes the first read, so that no write falls in between."""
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
        """Follows a read. A request that goes on watching would hold up the key's move."""
        link = self._agent.link
        if link is None or self._outlasting.get(owner) is link:
            return
        self._outlasting[owner] = link

        def end(reply: Frame) -> None:
            self._outlasting.pop(owner, None)  # first, so that a later watch calls again
            reason = reply.get("error") or "the key is moving, or was released"
            for watch in self._of(owner.identity):
                if watch.owner == owner:
                    watch.end(not_stored(f"the watch of {owner.identity} has ended: {reason}"))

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
