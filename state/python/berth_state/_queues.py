"""Runs the calls of each key in order, for asyncio, and lets those that wait share one write."""

import asyncio
import logging
from collections import deque
from dataclasses import dataclass, field

from . import _table
from ._asyncpg import AsyncDatabase
from ._change import Edit, Text
from ._copies import Copies
from ._error import StateError
from ._limits import BATCH_BYTES_MAX, CALL_BYTES, WAITING_CALLS_MAX
from ._owner import Owner

_logger = logging.getLogger("berth_state")


@dataclass
class Call:
    owner: Owner
    edit: Edit | None  # None for a read
    text: Text = None  # after the edit
    error: Exception | None = None
    ended: asyncio.Event = field(default_factory=asyncio.Event)
    is_awaited: bool = False

    def __del__(self) -> None:
        """Logs a failure that no caller has received. Until now, one could still have awaited."""
        if self.error is not None and not self.is_awaited:
            message = "a call for %s has failed, and was never awaited: write await before it"
            _logger.error(message, self.owner.identity, exc_info=self.error)


class Queues:
    def __init__(self, database: AsyncDatabase) -> None:
        self._database = database
        self._copies = Copies()
        # The calls that have not ended, only of the keys that have some.
        self._queues: dict[str, deque[Call]] = {}
        self._tasks: set[asyncio.Task[None]] = set()  # the event loop keeps only weak references

    def add(self, call: Call) -> None:
        identity = call.owner.identity
        if queue := self._queues.get(identity):
            if len(queue) >= WAITING_CALLS_MAX:
                raise StateError(f"{identity} already has {WAITING_CALLS_MAX} waiting calls")
            queue.append(call)
            return
        self._queues[identity] = deque([call])
        # The task belongs to no request, so canceling a request interrupts no write.
        task = asyncio.create_task(self._drain(identity))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _drain(self, identity: str) -> None:
        """Rule 1: only this loop loads or writes the key, so it is the key's lock."""
        queue = self._queues[identity]
        try:
            while queue:
                owner = queue[0].owner
                try:
                    await self._run_batch(owner, queue)
                except StateError as error:
                    # The calls behind the batch fail too. Otherwise each batch would wait for
                    # its own timeout.
                    while queue and queue[0].owner == owner:
                        _fail(queue.popleft(), error)
        finally:
            del self._queues[identity]
            for call in queue:  # the task was canceled, as in a shutdown
                _fail(call, StateError(f"the calls of {identity} were interrupted"))

    async def _run_batch(self, owner: Owner, queue: deque[Call]) -> None:
        """Stores the first calls of a queue with one write, and then ends them."""
        # Rule 5: the copy is taken out, and only a success puts it back.
        copy = self._copies.take(owner)
        if copy is None:
            copy = await self._database.run(_table.claim_and_load(owner))

        batch = _apply_edits(queue, owner, copy.text)
        if any(call.edit and call.error is None for call in batch):
            copy = await self._database.run(_table.write(owner, copy, batch[-1].text))
        self._copies.put(owner, copy)

        # Rule 4: reads and refusals have waited too, because they have seen the earlier edits.
        for _ in batch:
            queue.popleft().ended.set()


def _apply_edits(queue: deque[Call], owner: Owner, text: Text) -> list[Call]:
    """Applies the first calls of a queue, as far as they have one epoch and fit into a batch."""
    batch = []
    size = 0
    for call in queue:
        if call.owner != owner or size >= BATCH_BYTES_MAX:
            break
        try:
            if call.edit:
                text = call.edit(text)
        except Exception as error:
            call.error = error
        call.text = text
        batch.append(call)
        size += CALL_BYTES + len(text or "")
    return batch


def _fail(call: Call, error: StateError) -> None:
    # A shared exception would collect the traceback of each caller that raises it.
    call.error = StateError(*error.args)
    call.error.__cause__ = error.__cause__
    call.ended.set()
