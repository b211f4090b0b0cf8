"""Ties each step of a message to the step before it, which another row has stored.

A database that fails over can lose that earlier step, and the later one must then not be stored
either. Go's package jobrow has the same rules, and berth's docs/internals/failover.md the design.
"""

from collections.abc import Sequence
from typing import Any

from ._error import StateError
from ._header import PREFIX, Cause, Entry, Header, split_header
from ._own_table import read_from_primary, read_versions
from ._steps import Query, Result, Steps


def cause_of(
    commit: dict[str, str] | None, table_id: str, step: str, messages: Sequence[Entry]
) -> tuple[Cause, ...]:
    """Returns the cause for a step of some messages, unless it is unknown or in another table."""
    if not commit or commit["table"] != table_id:
        return ()
    return ({**commit, "step": step, "tokens": [message["t"] for message in messages]},)


def write_after(arguments: tuple[Any, ...], causes: Sequence[Cause]) -> Steps[Result]:
    """Runs a write that changes nothing unless the table has each cause."""
    result = yield Query("write", arguments + _arguments_of(causes))
    if result.changed_rows or not causes:
        return result
    # Usually the row of a cause has only got a new owner.
    rows = yield from read_versions([cause["row"] for cause in causes])
    found = []
    for cause in causes:
        stored = rows.get(cause["row"])
        is_there = stored and stored.has(int(cause["epoch"]), int(cause["version"]))
        found.append(cause if is_there else (yield from _find(cause)))
    return (yield Query("write", arguments + _arguments_of(found)))


def _arguments_of(causes: Sequence[Cause]) -> tuple[Any, ...]:
    """Returns the identity, the epoch and the least version of each row that a write needs."""
    return tuple(
        argument
        for cause in causes
        for argument in (cause["row"], int(cause["epoch"]), int(cause["version"]))
    )


def _find(cause: Cause) -> Steps[Cause]:
    """Returns the cause with the commit that its row has now."""
    row = cause["row"]
    stored, column = yield from read_from_primary(row)
    header = split_header(row, column)[0] if column and column.startswith(PREFIX) else Header()
    if stored is None or not _is_in(cause, header):
        error = StateError(
            "the write includes a step of a message, "
            f"and the table lacks the step before it in {row}, as after a failover",
            may_be_stored=False,
        )
        error.missing_row = row
        raise error
    return cause | {"epoch": stored.epoch, "version": stored.version}


def _is_in(cause: Cause, header: Header) -> bool:
    """Reports whether the header of a cause's row shows the step."""
    tokens = cause["tokens"]
    if cause["step"] == "applied":
        return tokens[-1] in header.delivery_records  # a receiver applies messages in order
    pending = {e["t"]: e["to"] for e in header.entries() if e.get("to") and not e.get("sent")}
    if cause["step"] == "sent":
        return pending.keys().isdisjoint(tokens)
    if tokens[-1] not in pending:
        return False
    queue = [token for token, to in pending.items() if to == pending[tokens[-1]]]
    return set(queue[: queue.index(tokens[-1])]) <= set(tokens)
