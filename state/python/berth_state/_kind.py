"""The arguments with which a State is opened, and their checks."""

import json
import re
from collections.abc import Callable
from typing import Generic, TypeVar

from ._change import Edit, Text, edit_of, reject_nested_call
from ._owner import Headers, Owner, owner_of
from ._value import encode, is_container

T = TypeVar("T")

DEFAULT_TABLE = "berth_state"

# The pool or connect function, the table and the kind of each State.
_opened: set[tuple[object, str, str]] = set()


class Kind(Generic[T]):
    """What State and AsyncState know about their keys and values."""

    def __init__(self, name: str, initial: T, table: str) -> None:
        if not _matches(r"[^/=\s]+", name):
            raise TypeError(
                'invalid kind: pass the name before "=" in the --route of berth agent, '
                'such as "cart"'
            )
        if not is_container(initial):
            raise TypeError(
                'a change can modify only a dict or a list: use an initial value such as {"n": 0}'
            )
        if not _matches(r"[a-z_][a-z0-9_]{0,62}", table):
            raise TypeError(
                "invalid table: "
                "use up to 63 lowercase letters, digits and underscores, and no digit first"
            )
        self._name = name
        self._initial = encode(initial)
        self._table = table

    def register(self, database: object) -> None:
        """Rejects a second State for the same rows, which would overwrite the first's values."""
        rows = (database, self._table, self._name)
        if rows in _opened:
            raise TypeError(
                f"the kind {self._name} already has a State in {self._table}: "
                "open it once and share it, or use another table"
            )
        _opened.add(rows)

    def begin_call(self, headers: Headers) -> Owner:
        reject_nested_call()
        return owner_of(headers, self._name)

    def edit_of(self, change: Callable[[T], None]) -> Edit:
        return edit_of(change, self._initial)

    def decode(self, text: Text) -> T:
        """Each caller gets its own copy, so none can change what the next write stores."""
        value: T = json.loads(text or self._initial)
        return value


def _matches(pattern: str, text: object) -> bool:
    return isinstance(text, str) and re.fullmatch(pattern, text) is not None
