"""The State for threads."""

from collections.abc import Callable
from typing import Any, Generic, TypeVar

from . import _table
from ._change import Edit, Text, reset
from ._copies import Copies
from ._dbapi import Database
from ._kind import DEFAULT_TABLE, Kind
from ._locks import Locks
from ._owner import Headers

T = TypeVar("T")


class State(Generic[T]):
    """Keeps one JSON value for each key, for a service with threads, such as Flask or Django.

    A call raises StateError if the database fails or the key has moved, and TypeError after a
    misuse. Calls share no write, because a change must run in its caller's thread to see that
    thread's locals.
    """

    def __init__(
        self, connect: Callable[[], Any], kind: str, initial: T, *, table: str = DEFAULT_TABLE
    ) -> None:
        """Creates the table unless it exists. Create a State once, at the start.

        connect returns a new connection of psycopg 2, psycopg 3 or PyMySQL.
        kind is the name before "=" in the agent's --route.
        initial is the value of a new key: a dict or a list.
        """
        self._kind = Kind(kind, initial, table)
        self._database = Database(connect, table)
        self._locks = Locks()
        self._copies = Copies()
        self._database.run(_table.ensure())
        self._kind.register(connect)

    def get(self, headers: Headers) -> T:
        """Returns a copy of the value. Modifying the copy stores nothing."""
        return self._kind.decode(self._call(headers, None))

    def update(self, headers: Headers, change: Callable[[T], None]) -> T:
        """Lets change modify the value, stores the result, and returns a copy of it.

        change returns nothing. If it raises, nothing is stored, and update raises that error.
        A value of over 1 MiB of JSON is refused with a ValueError.
        """
        return self._kind.decode(self._call(headers, self._kind.edit_of(change)))

    def delete(self, headers: Headers) -> None:
        """Resets the key to the initial value."""
        self._call(headers, reset)

    def _call(self, headers: Headers, edit: Edit | None) -> Text:
        owner = self._kind.begin_call(headers)
        with self._locks.hold(owner.identity):
            # Rule 5: the copy is taken out, and a failed statement does not put it back.
            copy = self._copies.take(owner)
            if copy is None:
                copy = self._database.run(_table.claim_and_load(owner))
            if edit:
                try:
                    text = edit(copy.text)
                except Exception:
                    self._copies.put(owner, copy)  # a refusal leaves the row as it is
                    raise
                copy = self._database.run(_table.write(owner, copy, text))
            self._copies.put(owner, copy)
            return copy.text
