"""Repeats a shared statement whose connection has broken or does not respond.

Without groups, such a connection fails one call, so it must not fail all calls of a group. A
repetition is safe: a claim and a load are idempotent, and a write has the version as its condition.
"""

import asyncio
import time
from typing import Literal

from ._asyncpg import AsyncDatabase, Checkout
from ._error import StateError
from ._group_queue import GroupQueue, PendingRow, run_shared
from ._group_sql import is_lock_timeout, is_rejection
from ._steps import Result

# The first statement continues beside its repetition, so a merely slow database fails no row.
REPEAT_AFTER_SECONDS = 1

# The wait between two repetitions. It doubles each time.
BACKOFF_FIRST_SECONDS = 0.005
BACKOFF_MAX_SECONDS = 0.25

# A repetition can meet another connection that has broken at the same time.
FAILED_REPETITIONS_MAX = 3

# How a statement has ended.
Status = Literal["done", "locked", "failed"]  # "locked" if a lock has kept it from a row


class GroupAttempts:
    def __init__(self, database: AsyncDatabase, queue: GroupQueue, group: list[PendingRow]) -> None:
        self.was_rejected = False  # the database has rejected one of the statements
        self._database = database
        self._queue = queue
        self._group = group
        self._failure: StateError | None = None  # of the first statement with an unknown outcome

    async def run(self, checkout: Checkout, sql: str, repeated_sql: str) -> None:
        """Settles all rows. A row gets "alone" only if no statement can have changed it.

        repeated_sql also succeeds for a row that the first statement has changed.
        """
        first = self._queue.start(self._send(checkout, sql))
        await asyncio.wait([first], timeout=REPEAT_AFTER_SECONDS)

        failures = 0
        backoff = BACKOFF_FIRST_SECONDS
        while failures < FAILED_REPETITIONS_MAX and time.monotonic() < checkout.end:
            if first.done() and first.result() != "failed":
                break
            status = await self._repeat(repeated_sql)
            if status == "done":
                break
            if status == "failed":
                failures += 1
            await asyncio.sleep(backoff)  # the lock may be that of the first statement
            backoff = min(2 * backoff, BACKOFF_MAX_SECONDS)

        await first
        for row in self._group:
            if self._failure:
                row.fail(self._failure)
            else:
                row.resolve("alone")

    async def _repeat(self, sql: str) -> Status:
        try:
            checkout = await self._database.check_out(self._group[0].query.statement)
        except StateError:
            return "failed"
        return await self._send(checkout, sql)

    async def _send(self, checkout: Checkout, sql: str) -> Status:
        """Runs one statement for the rows without a result, and passes on their results."""
        rows = [row for row in self._group if not row.outcome.done()]
        if not rows:
            await self._database.release(checkout)
            return "done"
        try:
            outcomes = await run_shared(self._database, checkout, sql, [row.query for row in rows])
        except StateError as error:
            if is_lock_timeout(error.__cause__):
                return "locked"
            if not is_rejection(error.__cause__):
                self._failure = self._failure or error
                return "failed"
            self.was_rejected = True
            return "done"
        for row, outcome in zip(rows, outcomes, strict=True):
            if isinstance(outcome, Result):
                row.resolve(outcome)
        return "locked" if "locked" in outcomes else "done"
