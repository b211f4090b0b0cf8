"""Implements sweep, which migrates rows and restores alarms without waiting for requests.

It reads the whole table, and finds the rows that need a migration or an alarm. Only a key's owner
may write its row or set its alarm, so the sweep asks the agent to have each such key loaded there.

After a restore, the agent sweeps by itself. It then only needs this process to reach the table.
"""

from collections.abc import Generator
from typing import Any

from ._agent import Ask
from ._error import not_stored
from ._header_page import read_headers
from ._kind import Kind
from ._link import Frame
from ._owner import Owner
from ._steps import Query, Result, Steps
from ._table import read_mark, read_page
from ._time import NEVER, milliseconds_of

# The calls with which the agent reads the table, for its own sweep or for berth job.
SWEEP_OPS = ("scan", "headers", "readMark", "writeMark")

# The time of a row that needs a load for another reason than stored work.
_UNTIMED = 0


class Sweep:
    """One call of sweep. If a key fails, the sweep continues, and raises only at its end."""

    def __init__(self, kind: Kind[Any]) -> None:
        self._kind = kind
        self._after: str | None = ""
        self._count = 0
        self._failures = 0
        self._example = ""

    @property
    def has_pages(self) -> bool:
        return self._after is not None

    def next_page(self) -> Generator[Query | Ask, Result, list[str]]:
        """Sweeps the next page of the table.

        A store in memory has no agent, so the result is then the identities that the caller must
        load itself. Otherwise it is empty.
        """
        page = yield from read_page(self._kind.name, self._after or "")
        self._after = page.after
        identities = [
            row[0] for row in page.rows if _load_time(self._kind, *row, migrates=True) != NEVER
        ]
        self._count += len(identities)
        if self._kind.is_in_memory or not identities:
            return identities
        reply = yield from self._kind.agent.sweep([_key_of(name) for name in identities])
        self._failures += reply.get("failures", 0)
        self._example = self._example or reply.get("failure", "")
        return []

    def result(self) -> int:
        if self._failures:
            raise not_stored(
                f"the sweep has failed for {self._failures} of {self._count} keys, "
                f"and is safe to repeat: {self._example}"
            )
        return self._count


def serve_sweep(kind: Kind[Any], frame: Frame) -> Steps[Frame]:
    """Handles one of SWEEP_OPS."""
    if frame["op"] == "scan":
        return (yield from _scan(kind, frame.get("key", "")))
    if frame["op"] == "headers":
        return {"page": (yield from read_headers(kind.name, frame))}
    name = frame["identity"]
    if frame["op"] == "readMark":
        version, value = yield from read_mark(name)
        return {"mark": {"version": version, "value": value}}
    mark = frame["mark"]
    result = yield Query("write", (mark["value"], name, 0, mark["version"]))
    return {"isWritten": result.changed_rows == 1}


def _scan(kind: Kind[Any], after: str) -> Steps[Frame]:
    """Skips a row that only lacks a step.

    To migrate such a row would prevent a rollback, which the operator must decide.
    """
    page = yield from read_page(kind.name, f"{kind.name}/{after}")
    times = {_key_of(row[0]): _load_time(kind, *row, migrates=False) for row in page.rows}
    keys = [key for key, time in times.items() if time != NEVER]
    return {
        "keys": keys,
        "times": [int(times[key]) for key in keys],
        "key": _key_of(page.after or ""),
        "scanned": len(page.rows),
    }


def _load_time(kind: Kind[Any], identity: str, column: str, *, migrates: bool) -> float:
    """Returns the time of a row's earliest work in Unix milliseconds, _UNTIMED, or NEVER."""
    try:
        text, header, is_migrated = kind.shape.read(Owner(identity, 0), column)
        if migrates and is_migrated:
            return _UNTIMED
        deadline = kind.deadline_of(text)  # in seconds
        deadline_at = NEVER if deadline == NEVER else milliseconds_of(deadline)
        return max(_UNTIMED + 1, min(header.earliest(), deadline_at))
    except Exception:
        return _UNTIMED  # the load will fail too, and so report the row


def _key_of(identity: str) -> str:
    return identity.partition("/")[2]
