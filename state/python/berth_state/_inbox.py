"""Lets the deliveries for one key share a write, in a State with threads.

Each delivery has a thread, which waits for the key's lock. A delivery that must write also applies
the ones that are waiting. Once their threads have the lock, they find their delivery records, and
write nothing. If that write has failed, they find none, and apply their messages themselves. So no
thread needs the outcome of another.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from ._change import Content, Edit
from ._owner import Owner


class Inbox:
    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._waiting: dict[Owner, list[Edit]] = {}

    @contextmanager
    def share(self, owner: Owner, edit: Edit, offer: Edit) -> Iterator[Edit]:
        """Yields an edit that also applies the key's waiting offers, if it changes anything.

        Until that edit begins, another delivery may apply offer. It must have the effect of edit,
        must not raise, and must leave nothing for edit to do.
        """

        def shared(content: Content) -> Content:
            self._withdraw(owner, offer)
            edited = edit(content)
            if edited is not content:
                with self._guard:
                    offers = self._waiting.pop(owner, [])
                for apply in offers:
                    edited = apply(edited)
            return edited

        with self._guard:
            self._waiting.setdefault(owner, []).append(offer)
        try:
            yield shared
        finally:
            self._withdraw(owner, offer)

    def _withdraw(self, owner: Owner, offer: Edit) -> None:
        with self._guard:
            others = [other for other in self._waiting.pop(owner, []) if other is not offer]
            if others:
                self._waiting[owner] = others
