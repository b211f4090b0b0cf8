"""Collects the rows that queue behind a statement, so that they can share the next one."""

import asyncio
import contextvars
import json
import time
from collections.abc import Awaitable, Coroutine, Iterable
from dataclasses import dataclass
from itertools import islice
from typing import Any, Literal, Protocol, TypeVar

from ._asyncpg import AsyncDatabase, Checkout
from ._error import StateError, copy_of
from ._limits import GROUP_ROWS_MAX, GROUP_VALUE_LENGTH_MAX
from ._sql import Statement
from ._steps import Query, Result
from ._tasks import Tasks

R = TypeVar("R")

# How long a statement may hold up the next, as it does on a dead connection.
STALL_SECONDS = 0.02

# What a group has done with a row. Unless that is a Result, the row is unchanged:
#
#   alone   it needs its own statement
#   locked  another transaction has a lock that it needs
Outcome = Result | Literal["alone", "locked"]


@dataclass(eq=False)
class PendingRow:
    query: Query
    outcome: asyncio.Future[Outcome]

    def resolve(self, outcome: Outcome) -> None:
        if not self.outcome.done():
            self.outcome.set_result(outcome)

    def fail(self, error: StateError) -> None:
        if not self.outcome.done():
            self.outcome.set_exception(copy_of(error))


class Sender(Protocol):
    async def run_group(self, group: list[PendingRow], checkout: Checkout) -> None:
        """Settles the rows. A StateError fails those that have no outcome yet."""

    def on_no_connection(self, group: list[PendingRow], waited: float) -> None:
        """May settle rows, after a wait of so many seconds. The others get the pool's error."""


class GroupQueue:
    """Is for one kind of statement. A key has only one at a time, so a group has no row twice."""

    def __init__(self, database: AsyncDatabase, statement: Statement, sender: Sender) -> None:
        self._database = database
        self._statement = statement
        self._sender = sender
        self._tasks = Tasks()
        self._waiting: list[PendingRow] = []  # those for which no connection is requested yet
        self._unsent: dict[
            PendingRow, None
        ] = {}  # those that are in no statement yet, oldest first
        self._is_draining = False
        self._bypassing: asyncio.Future[None] | None = None  # until it ends, or a group waits
        self._was_shared = False  # the last statement had several rows, as the next probably has

    async def close(self) -> None:
        """Waits for the requested connections, also if another statement has taken their rows."""
        await self._tasks.wait()

    def start(self, work: Coroutine[Any, Any, R]) -> asyncio.Task[R]:
        """A shared statement belongs to no request, so it runs in an empty context."""
        return contextvars.Context().run(lambda: self._tasks.start(work))

    def may_bypass(self) -> bool:
        """Reports whether a row would probably not share a statement."""
        return not (self._is_draining or self._bypassing or self._was_shared)

    async def bypass(self, query: Query) -> Result:
        """Runs a row's own statement immediately. Later rows queue behind it."""
        ended = self._bypassing = asyncio.get_running_loop().create_future()
        try:
            return await self._database.query_alone(query)
        finally:
            ended.set_result(None)
            if self._bypassing is ended:
                self._bypassing = None

    def join(self, query: Query) -> Awaitable[Outcome]:
        row = PendingRow(query, asyncio.get_running_loop().create_future())
        self._waiting.append(row)
        self._unsent[row] = None
        if not self._is_draining:
            self._is_draining = True
            self.start(self._drain())
        return row.outcome

    async def _drain(self) -> None:
        """A row waits only for the previous statement, and never for others to arrive."""
        try:
            if self._bypassing:
                await asyncio.wait([self._bypassing], timeout=STALL_SECONDS)
                self._bypassing = None
            while self._waiting:
                own = self._waiting[:GROUP_ROWS_MAX]
                del self._waiting[:GROUP_ROWS_MAX]
                if any(row in self._unsent for row in own):
                    sending = self._tasks.start(self._send(own))
                    await asyncio.wait([sending], timeout=STALL_SECONDS)
        finally:
            self._is_draining = False

    async def _send(self, own: list[PendingRow]) -> None:
        """Takes a connection, and only then chooses the rows. So groups grow under slow commits.

        Its own rows depend on this connection, unless another statement has taken them.
        """
        group: list[PendingRow] = []
        checkout = None
        begin = time.monotonic()
        try:
            try:
                checkout = await self._database.check_out(self._statement)
            finally:
                group += self._take(own, GROUP_ROWS_MAX)
            group += self._take(self._unsent, GROUP_ROWS_MAX - len(group))
            if group:
                self._was_shared = len(group) > 1
                await self._sender.run_group(group, checkout)
            else:
                await self._database.release(checkout)
        except StateError as error:
            if checkout is None:
                self._sender.on_no_connection(group, time.monotonic() - begin)
            for row in group:
                row.fail(error)
        finally:
            for row in group:
                row.outcome.cancel()  # it is still pending if a shutdown has canceled this task

    def _take(self, rows: Iterable[PendingRow], count_max: int) -> list[PendingRow]:
        """Returns those that are in no statement yet, and keeps other statements from them."""
        taken = list(islice((row for row in rows if row in self._unsent), count_max))
        for row in taken:
            del self._unsent[row]
        return taken


async def run_shared(
    database: AsyncDatabase, checkout: Checkout, sql: str, queries: list[Query]
) -> list[Outcome]:
    """Runs a shared statement once, and returns an outcome for each row."""
    shared = Query(queries[0].statement, (json.dumps([query.arguments for query in queries]),))
    rows = await database.send(checkout, shared, "fetch", sql, is_shared=True)

    outcomes: list[Outcome] = ["locked"] * len(queries)
    for position, is_done, *columns in rows:
        outcomes[int(position) - 1] = Result([columns], 1) if is_done else "alone"
    return outcomes


def is_large(argument: object) -> bool:
    return isinstance(argument, str) and len(argument) > GROUP_VALUE_LENGTH_MAX
