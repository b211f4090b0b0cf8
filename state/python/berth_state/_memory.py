"""The store for tests. It stands in for the statements of _sql.py, and for nothing above them."""

import threading
from typing import Any, NamedTuple

from ._change import Text
from ._steps import Query, Result

# No agent sends this epoch.
TEST_EPOCH = 1


class Row(NamedTuple):
    epoch: int
    version: int
    value: Text


class Memory:
    """What berth_state.testing.memory returns. Its rows outlast the States that use them."""

    def __init__(self) -> None:
        self.guard = threading.Lock()
        self.tables: dict[str, dict[str, Row]] = {}
        # For run_jobs: the last State of each kind that has the option jobs or messages.
        self.states: dict[str, Any] = {}


class MemoryDatabase:
    def __init__(self, memory: Memory, table: str) -> None:
        self._guard = memory.guard
        self._rows = memory.tables.setdefault(table, {})

    def open(self) -> None:
        pass

    def close(self) -> None:
        pass

    def query(self, query: Query) -> Result:
        with self._guard:
            if query.statement == "claim":
                return self._claim(*query.arguments)
            if query.statement == "load":
                row = self._rows.get(*query.arguments)
                return Result(rows=[row] if row else [])
            if query.statement == "list":
                return self._list(*query.arguments)
            if query.statement == "describe":
                return Result(rows=[("text",)])
            return self._write(*query.arguments)

    def _claim(self, identity: str, epoch: int, _table_id: int) -> Result:
        """No row has an earlier epoch to raise, because Kind accepts only that of tests."""
        self._rows.setdefault(identity, Row(epoch, 0, None))
        return Result()

    def _write(self, value: Text, identity: str, epoch: int, version: int) -> Result:
        row = self._rows[identity]
        if (row.epoch, row.version) != (epoch, version):
            return Result(changed_rows=0)
        self._rows[identity] = Row(epoch, version + 1, value)
        return Result(changed_rows=1)

    def _list(self, after: str, end: str, limit: int) -> Result:
        """Code points have the same order as their UTF-8."""
        identities = sorted(identity for identity in self._rows if after < identity < end)
        return Result(rows=[(name, self._rows[name].value) for name in identities[:limit]])


class AsyncMemoryDatabase:
    def __init__(self, memory: Memory, table: str) -> None:
        self._database = MemoryDatabase(memory, table)

    async def open(self) -> None:
        pass

    async def close(self) -> None:
        pass

    async def query(self, query: Query) -> Result:
        return self._database.query(query)
