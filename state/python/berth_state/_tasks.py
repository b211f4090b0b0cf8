"""Tasks that belong to no request, so that canceling a request interrupts none."""

import asyncio
from collections.abc import Coroutine
from typing import Any, TypeVar

R = TypeVar("R")


class Tasks:
    def __init__(self) -> None:
        self._running: set[asyncio.Task[Any]] = set()  # the event loop keeps only weak references

    def start(self, work: Coroutine[Any, Any, R]) -> asyncio.Task[R]:
        task = asyncio.create_task(work)
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        return task

    async def wait(self) -> None:
        """Returns when all tasks have ended. Canceling this call cancels none of them."""
        while running := [task for task in self._running if not task.done()]:
            await asyncio.wait(running)
