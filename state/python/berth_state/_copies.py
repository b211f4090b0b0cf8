"""Keeps the recently used rows in memory. Dropping one is safe: its next call loads it again."""

import threading
from collections import OrderedDict
from typing import Any

from ._limits import COPIES_BYTES_MAX
from ._owner import Owner
from ._table import Copy

ENTRY_BYTES = 400  # for the objects around the two strings
TOKEN_BYTES = 300  # for a job, a message or a delivery record, besides its JSON


class Copies:
    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._copies: OrderedDict[str, Copy] = OrderedDict()  # least recently used first
        self._bytes = 0
        # The keys whose copy is in use, and may be put back.
        self._taken: dict[str, Copy | None] = {}
        self._companion: dict[str, Any] = {}

    def end_with(self, companion: dict[str, Any]) -> None:
        """Makes the end of a key's epoch also remove the key from a dict."""
        self._companion = companion

    def is_empty(self) -> bool:
        return not self._copies and not self._taken

    def is_taken(self, identity: str) -> bool:
        return identity in self._taken

    def all(self) -> list[tuple[str, Copy]]:
        """Returns each copy after its identity, also if it is in use."""
        with self._guard:
            taken = [(identity, copy) for identity, copy in self._taken.items() if copy]
            return [*self._copies.items(), *taken]

    def take(self, owner: Owner) -> Copy | None:
        """Removes a key's copy, and returns it if it has the owner's epoch.

        Under any other epoch, another process may have changed the row.
        """
        with self._guard:
            copy = self._taken[owner.identity] = self._copies.pop(owner.identity, None)
            if copy is None:
                return None
            self._bytes -= _size_of(owner.identity, copy)
        return copy if copy.epoch == owner.epoch else None

    def drop(self, identity: str) -> None:
        """Discards a key's copy, even one that is in use."""
        with self._guard:
            self._taken.pop(identity, None)
            if copy := self._copies.pop(identity, None):
                self._bytes -= _size_of(identity, copy)

    def put(self, owner: Owner, copy: Copy) -> None:
        """Follows take, and adds a key's copy, unless that was dropped in between."""
        with self._guard:
            if owner.identity not in self._taken:
                return
            del self._taken[owner.identity]
            self._copies[owner.identity] = copy
            self._bytes += _size_of(owner.identity, copy)
            while self._bytes > COPIES_BYTES_MAX:
                identity, oldest = self._copies.popitem(last=False)
                self._bytes -= _size_of(identity, oldest)

    def end(self, identity: str) -> None:
        """Follows the end of a key's epoch."""
        self.drop(identity)
        self._companion.pop(identity, None)

    def clear(self) -> None:
        self._companion.clear()
        with self._guard:
            self._copies.clear()
            self._taken.clear()
            self._bytes = 0


def _size_of(identity: str, copy: Copy) -> int:
    strings = _size_of_string(identity) + _size_of_string(copy.text or "")
    header = copy.header
    tokens = len(header.texts) + len(header.delivery_records)
    # A character of an entry may take four bytes, and an ID is there twice.
    return ENTRY_BYTES + strings + tokens * TOKEN_BYTES + 5 * header.entries_bytes


def _size_of_string(text: str) -> int:
    # Any other string may take four bytes for a character, and as many for its cached UTF-8.
    return len(text) if text.isascii() else 8 * len(text)
