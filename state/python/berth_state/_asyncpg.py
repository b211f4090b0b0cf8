"""Runs statements on a pool of asyncpg, within a time limit, and makes sure that they commit."""

import asyncio
import time
from contextlib import suppress
from typing import Any, TypeVar

from ._error import StateError, database_error
from ._limits import TIMEOUT_SECONDS
from ._sql import POSTGRES
from ._table import Query, Result, Steps

R = TypeVar("R")


class AsyncDatabase:
    def __init__(self, pool: Any, table: str) -> None:
        # The caller's own transaction on a shared connection could roll back an acknowledged write.
        if not (hasattr(pool, "acquire") and hasattr(pool, "fetchrow")):
            raise TypeError(
                "pass a pool, not a connection or a URL: write await asyncpg.create_pool(url)"
            )
        self._pool = pool
        self._statements = {
            statement: _number_arguments(sql.format(table=table))
            for statement, sql in POSTGRES.items()
        }

    async def run(self, steps: Steps[R]) -> R:
        """Runs the queries of a function of _table.py, and returns its result."""
        try:
            query = next(steps)
            while True:
                try:
                    result = await self._run_query(query)
                except StateError as error:
                    query = steps.throw(error)
                else:
                    query = steps.send(result)
        except StopIteration as end:
            value: R = end.value
            return value

    async def _run_query(self, query: Query) -> Result:
        """Never repeats a statement, because one that has failed may still take effect."""
        if query.delay:
            await asyncio.sleep(query.delay)
        # Without a limit, a hung statement would block its key for ever.
        deadline = time.monotonic() + TIMEOUT_SECONDS
        try:
            connection = await self._pool.acquire(timeout=TIMEOUT_SECONDS)
            try:
                return await self._execute(connection, query, deadline - time.monotonic())
            except BaseException:
                with suppress(Exception):  # it may be closed already
                    connection.terminate()  # or its release would wait for the server
                raise
            finally:
                await self._pool.release(connection, timeout=deadline - time.monotonic())
        except asyncio.TimeoutError as error:
            cause = TimeoutError(f"no response within {TIMEOUT_SECONDS} s")
            raise database_error(query.statement, cause) from error
        except Exception as error:
            raise database_error(query.statement, error) from error

    async def _execute(self, connection: Any, query: Query, seconds: float) -> Result:
        # Rule 4: the statement would succeed, but the release would roll it back.
        if connection.is_in_transaction():
            raise RuntimeError(
                "the connection is in a transaction: begin none in the pool's init or setup"
            )
        sql = self._statements[query.statement]
        if query.statement == "load":
            row = await connection.fetchrow(sql, *query.arguments, timeout=seconds)
            return Result(row and tuple(row), 0)
        status = await connection.execute(sql, *query.arguments, timeout=seconds)
        return Result(None, 1 if status == "UPDATE 1" else 0)


def _number_arguments(sql: str) -> str:
    """Replaces each %s by $1, $2 and so on."""
    return sql % tuple(f"${n + 1}" for n in range(sql.count("%s")))
