"""Knows the open States of this process.

Two for the same rows would each keep stale copies. And one route serves the alarms of all kinds.
"""

import threading
import warnings
import weakref
from typing import Any, NamedTuple

from ._kind import Kind
from ._log import logger
from ._owner import Headers, header_of, owner_of


class Entry(NamedTuple):
    kind: Kind[Any]
    state: weakref.ref[Any]  # a State that the application drops still frees its connections


_guard = threading.RLock()
_entries: dict[tuple[str, str], list[Entry]] = {}  # by table and kind
_timed: dict[Kind[Any], Any] = {}  # the States with a deadline, oldest first


def add(state: object, kind: Kind[Any]) -> None:
    """Takes a State's name, unless that State has it already."""
    with _guard:
        others = _entries.setdefault((kind.table, kind.name), [])
        if any(other.kind is kind for other in others):
            return
        if any(other.kind.source == kind.source for other in others):
            raise TypeError(
                f"the kind {kind.name} already has a State in {kind.table}: "
                "open it once and share it, or use another table"
            )
        if kind.deadlines:
            _reject_second_table(kind)
        if not kind.is_in_memory:
            _warn_of_others(kind, others)
        others.append(Entry(kind, weakref.ref(state)))
        if kind.deadlines:
            _timed[kind] = state


def remove(kind: Kind[Any]) -> None:
    with _guard:
        name = (kind.table, kind.name)
        _entries[name] = [entry for entry in _entries.get(name, []) if entry.kind is not kind]
        _timed.pop(kind, None)


def find_for_alarm(headers: Headers, *, is_async: bool) -> Any:
    """Returns the latest State of the hook's kind, because each test may open its own."""
    name = (header_of(headers, "Berth-Identity") or "").partition("/")[0]
    owner = owner_of(headers, name)
    with _guard:
        for kind, state in reversed(_timed.items()):
            if kind.name == name and kind.is_async == is_async:
                return state
    # A release that lacks the option must not end the alarms of one that has it.
    wanted = "AsyncState" if is_async else "State"
    raise TypeError(f"{owner.identity} has an alarm, but its kind has no {wanted} with a deadline")


def _reject_second_table(kind: Kind[Any]) -> None:
    """The hook's response for one table would end the alarm of the other."""
    if any(other.name == kind.name and other.table != kind.table for other in _timed):
        raise TypeError(
            f"the kind {kind.name} already has a deadline in another table, "
            "and a key has only one alarm"
        )


def _warn_of_others(kind: Kind[Any], others: list[Entry]) -> None:
    """Two pools may reach two databases, so this is no error."""
    rivals = [other.kind for other in others if other.state() and not other.kind.is_in_memory]
    message = (
        f"the kind {kind.name} already has a State in {kind.table}, on another pool: "
        "if both use one database, their reads are stale. "
        "Open it once and share it, or close the first"
    )
    if any(other.is_async != kind.is_async for other in rivals):
        # A State beside an AsyncState is almost always this mistake, so it may fail a strict test.
        advice = "In a def handler, call an AsyncState through anyio.from_thread.run"
        warnings.warn(f"{message}. {advice}", RuntimeWarning, stacklevel=4)
    elif rivals:
        logger.warning(message)  # a test suite may well open a State for each test
