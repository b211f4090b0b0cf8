"""The table that a State has opened: its ID, and the reads that claim no row.

The table may be dropped and created again, or the database's name may lead to another server. So
behind an agent, each claim has the table's ID as its condition.
"""

import secrets
from collections.abc import Callable, Sequence
from contextlib import suppress
from contextvars import Context, copy_context

from ._error import StateError, not_stored
from ._log import logger
from ._sql import ID_ROW, Stored
from ._steps import Query, Steps

# Limits the rows of one statement.
VERSION_ROWS_MAX = 500


class OwnTable:
    def __init__(self, may_depend_on_caller: Callable[[], bool], *, is_checked: bool) -> None:
        """is_checked is false in a test or a script, which may empty its table at any time."""
        # Shows whether two pools or processes reach the same table. It is empty until the State has
        # connected, and if the table has none.
        self.id = ""
        self._may_depend_on_caller = may_depend_on_caller
        self._is_checked = is_checked
        self._context = copy_context()

    def identify(self) -> Steps[str]:
        """Sets and returns the ID, and first inserts one if there is none."""
        table_id = yield from _read_id(None)
        if not table_id:
            with suppress(StateError):  # the next read shows the outcome
                yield Query("mark", (ID_ROW, 1 + secrets.randbelow(2**53 - 1)))
            table_id = yield from _read_id(None)
        if not table_id:
            logger.warning(
                "cannot add the row %s, so no check can tell this table from another", ID_ROW
            )
        self.id = table_id
        return table_id

    @property
    def required_id(self) -> int:
        """The last argument of a claim: the ID that the table must have, or zero for any."""
        return int(self.id or 0) if self._is_checked else 0

    @property
    def context(self) -> Context | None:
        """The context in which the State was opened, if the pool may choose a tenant by that."""
        return self._context if self._may_depend_on_caller() else None

    def context_of_caller(self) -> Context | None:
        return copy_context() if self._may_depend_on_caller() else None

    def is_reached(self, context: Context | None = None) -> Steps[bool]:
        """Reports whether a statement reaches the table, by default in the caller's context."""
        return not self.id or (yield from _read_id(context)) == self.id

    def allow_tenants(self) -> Steps[bool]:
        """Follows a claim with an ID that has not reached its row, and raises if the table is gone.

        Returns true if the claim should be repeated: the pool can tell its callers apart, and still
        reaches the table for the caller that has opened the State.
        """
        if (yield from self.is_reached()):
            return False
        if self._may_depend_on_caller() and (yield from self.is_reached(self.context)):
            self._is_checked = False
            return True
        raise not_stored(
            "the table has been dropped or replaced since this process opened it with the ID "
            f"{self.id}: restore it, or restart this instance, "
            "which then names the berth kind accept-table that accepts the new table"
        )


def _read_id(context: Context | None) -> Steps[str]:
    result = yield Query("identify", (ID_ROW,), context=context)
    version = int(result.rows[0][0]) if result.rows else 0
    return str(version) if version > 0 else ""


def read_versions(
    identities: Sequence[str], context: Context | None = None
) -> Steps[dict[str, Stored]]:
    """Returns how far each of the rows has come, if it exists. A replica may give the result."""
    found = {}
    for i in range(0, len(identities), VERSION_ROWS_MAX):
        chunk = tuple(identities[i : i + VERSION_ROWS_MAX])
        result = yield Query("versions", chunk, context=context)
        for identity, epoch, version in result.rows:
            found[text_of_column(identity)] = Stored(int(epoch), int(version))
    return found


def read_from_primary(
    identity: str, context: Context | None = None
) -> Steps[tuple[Stored | None, str | None]]:
    """Reads a row and its column with a lock.

    A replica refuses that, and a proxy sends it to the primary. So the result lacks no commit that
    the database still has.
    """
    result = yield Query("lock", (identity,), context=context)
    if not result.rows:
        return None, None
    epoch, version, value = result.rows[0]
    return Stored(int(epoch), int(version)), None if value is None else text_of_column(value)


def text_of_column(column: str | bytes) -> str:
    if isinstance(column, str):
        return column
    try:
        return column.decode()
    except UnicodeDecodeError as error:
        raise not_stored(f"the table has a row that is no UTF-8: {column[:80]!r}") from error
