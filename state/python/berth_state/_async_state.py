"""The State for asyncio."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Callable, Coroutine
from typing import Any, Generic, TypeVar

from . import _table
from ._asyncpg import AsyncDatabase
from ._change import Edit, reset
from ._kind import DEFAULT_TABLE, Kind
from ._owner import Headers
from ._queues import Call, Queues

T = TypeVar("T")


class AsyncState(Generic[T]):
    """Keeps one JSON value for each key, for a service with asyncio, such as FastAPI.

    The calls for a key complete in the order of their start. They raise StateError if the
    database fails or the key has moved, and TypeError after a misuse.
    """

    _kind: Kind[T]
    _queues: Queues
    _loop: asyncio.AbstractEventLoop

    def __init__(self, *_: object, **__: object) -> None:
        raise TypeError(
            "an AsyncState has no public constructor: "
            "write await AsyncState.open(pool, kind, initial)"
        )

    @classmethod
    async def open(
        cls, pool: Any, kind: str, initial: T, *, table: str = DEFAULT_TABLE
    ) -> AsyncState[T]:
        """Creates the table unless it exists. Call it once, at the start.

        pool is a pool of asyncpg.
        kind is the name before "=" in the agent's --route.
        initial is the value of a new key: a dict or a list.
        """
        state = cls.__new__(cls)
        state._kind = Kind(kind, initial, table)
        database = AsyncDatabase(pool, table)
        state._queues = Queues(database)
        state._loop = asyncio.get_running_loop()
        await database.run(_table.ensure())
        state._kind.register(pool)
        return state

    # These methods queue their call before they return a coroutine. With "async def", a caller
    # that forgets "await" would lose its change.

    def get(self, headers: Headers) -> Coroutine[Any, Any, T]:
        """Returns a copy of the value. Modifying the copy stores nothing."""
        return self._value_after(self._queue(headers, None))

    def update(self, headers: Headers, change: Callable[[T], None]) -> Coroutine[Any, Any, T]:
        """Lets change modify the value, stores the result, and returns a copy of it.

        change returns nothing. If it raises, nothing is stored, and update raises that error.
        A value of over 1 MiB of JSON is refused with a ValueError.
        If the caller is canceled, the change still runs.

        change runs later, once the value is loaded, and sees its variables as they are then.
        To start calls in a loop, bind the loop's variable: lambda value, item=item: ...
        """
        # A rebound variable is no error, because a change may mean to read the latest, as of a
        # price that another task refreshes.
        edit = self._kind.edit_of(change)
        # The key's task runs the change, and another request may have started that task.
        # The change must still see its own request's context variables, such as the user.
        caller = contextvars.copy_context()
        return self._value_after(self._queue(headers, lambda text: caller.run(edit, text)))

    def delete(self, headers: Headers) -> Coroutine[Any, Any, None]:
        """Resets the key to the initial value."""
        return _await_call(self._queue(headers, reset))

    def _queue(self, headers: Headers, edit: Edit | None) -> Call:
        call = Call(self._kind.begin_call(headers), edit)
        # The queues are not safe for threads.
        if _running_loop() is not self._loop:
            raise TypeError(
                "an AsyncState works only in the event loop that has opened it: "
                "open it at the server's startup, and call it in an async def"
            )
        self._queues.add(call)
        return call

    async def _value_after(self, call: Call) -> T:
        await _await_call(call)
        return self._kind.decode(call.text)


async def _await_call(call: Call) -> None:
    call.is_awaited = True
    await call.ended.wait()
    if call.error is not None:
        raise call.error


def _running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None
