"""Knows the open States of this process, and refuses one that would disturb another."""

import threading
import weakref
from dataclasses import dataclass
from typing import Any

from ._kind import Kind
from ._memory import Memory
from ._owner import Headers, header_of, owner_of


@dataclass
class Entry:
    kind: Kind[Any]
    state: weakref.ref[Any]  # a State that the application drops still frees its connections
    table_id: str | None = None  # once it has connected; empty if the table has none


_guard = threading.RLock()
_entries: dict[tuple[str, str], list[Entry]] = {}  # by table and kind
_timed: dict[Kind[Any], Any] = {}  # the States with an alarm, which the agent must still reach


def add(state: object, kind: Kind[Any]) -> None:
    """Takes a State's name, unless that State has it already."""
    with _guard:
        others = _entries.setdefault((kind.table, kind.name), [])
        if any(other.kind is kind for other in others):
            return
        if any(other.kind.source == kind.source for other in others):
            raise _second_state(kind)
        if kind.has_alarm:
            if any(other.name == kind.name and other.table != kind.table for other in _timed):
                raise _second_deadline(kind)
            _timed[kind] = state
        if kind.handlers and isinstance(kind.source, Memory):
            kind.source.states[kind.name] = state
        others.append(Entry(kind, weakref.ref(state)))


def add_table(kind: Kind[Any], table_id: str) -> None:
    """Follows add, once a State has connected to a database."""
    with _guard:
        entries = _entries[kind.table, kind.name]
        for other in entries:
            if other.kind is kind or other.table_id is None or other.state() is None:
                continue
            # Each would keep copies, and a read would miss the other's writes.
            if table_id and other.table_id == table_id:
                raise _second_state(kind)
            if kind.has_alarm and other.kind.has_alarm:
                raise _second_deadline(kind)
        for entry in entries:
            if entry.kind is kind:
                entry.table_id = table_id


def remove(kind: Kind[Any]) -> None:
    with _guard:
        name = (kind.table, kind.name)
        _entries[name] = [entry for entry in _entries.get(name, []) if entry.kind is not kind]
        _timed.pop(kind, None)


def find_for_alarm(headers: Headers, *, is_async: bool) -> Any:
    """Returns the State of a kind that was last opened or called: that of the running test."""
    name = (header_of(headers, "Berth-Identity") or "").partition("/")[0]
    owner = owner_of(headers, name)
    with _guard:
        by_last_use = {
            kind.deadlines.last_use: state
            for kind, state in _timed.items()
            if kind.deadlines and kind.name == name and kind.is_async == is_async
        }
    if by_last_use:
        return by_last_use[max(by_last_use)]
    # A release that lacks the option must not end the alarms of one that has it.
    wanted = "AsyncState" if is_async else "State"
    raise TypeError(f"{owner.identity} has an alarm, but its kind has no {wanted} with a deadline")


def _second_state(kind: Kind[Any]) -> TypeError:
    return TypeError(
        f"the kind {kind.name} already has a State in {kind.table}: "
        "open it once and share it, close the first, or use another table. "
        "In a def handler, call an AsyncState through anyio.from_thread.run"
    )


def _second_deadline(kind: Kind[Any]) -> TypeError:
    """The State that lacks a key's deadline or jobs would end the other's alarm."""
    return TypeError(
        f"the kind {kind.name} already has a deadline in another table, "
        "or jobs or messages, and a key has only one alarm"
    )
