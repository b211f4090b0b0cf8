"""Implements sweep, which migrates rows and restores alarms without waiting for requests.

It reads the whole table, and finds the rows that need a migration or an alarm. Only a key's owner
may write its row or set its alarm, so the sweep asks the agent to have each such key loaded there.
"""

from collections.abc import Generator
from typing import Any

from ._agent import Ask
from ._error import not_stored
from ._kind import Kind
from ._owner import Owner
from ._steps import Query, Result
from ._table import read_page
from ._time import NEVER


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
        identities = [name for name, column in page.rows if self._needs_load(name, column)]
        self._count += len(identities)
        if self._kind.is_in_memory or not identities:
            return identities
        reply = yield from self._kind.agent.sweep([name.partition("/")[2] for name in identities])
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

    def _needs_load(self, identity: str, column: str) -> bool:
        try:
            text, header, is_migrated = self._kind.shape.read(Owner(identity, 0), column)
            return is_migrated or bool(header.texts) or self._kind.deadline_of(text) != NEVER
        except Exception:
            return True  # the load will fail too, and so report the row
