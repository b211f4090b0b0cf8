"""A pool for tenants chooses a table by a context variable."""

import unittest
from contextvars import Context, ContextVar
from typing import Any

from berth_state._asyncpg import AsyncDatabase
from berth_state._error import StateError
from berth_state._steps import Query

tenant = ContextVar("tenant", default="none")


class RecordingPool:
    fetchrow = None

    def __init__(self) -> None:
        self.tenants: list[str] = []

    async def acquire(self, timeout: float) -> Any:
        self.tenants.append(tenant.get())
        raise OSError("no database")


class ContextTest(unittest.IsolatedAsyncioTestCase):
    async def test_empty_context_replaces_that_of_the_caller(self) -> None:
        """An empty context is false, and it is the usual one at the start of a service."""
        pool = RecordingPool()
        tenant.set("acme")
        for context in (None, Context()):
            with self.assertRaises(StateError):
                await AsyncDatabase(pool, "t").query(Query("identify", ("a",), context=context))
        self.assertEqual(pool.tenants, ["acme", "none"])
