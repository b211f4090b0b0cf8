"""Lets threads and asyncio share the functions that have the rules.

Such a function does no I/O. It yields a step, such as a Query, where it would wait, and gets
the result or the error back.
"""

from collections.abc import Awaitable, Callable, Generator, Sequence
from contextvars import Context
from typing import Any, NamedTuple, TypeVar

from ._sql import Statement

R = TypeVar("R")
S = TypeVar("S")
V = TypeVar("V")


class Query(NamedTuple):
    statement: Statement
    arguments: tuple[Any, ...] = ()
    delay: float = 0  # the seconds to wait first
    context: Context | None = None  # replaces the caller's, for a pool that chooses a tenant by it


class Result(NamedTuple):
    rows: Sequence[Sequence[Any]] = ()  # of a statement that reads
    changed_rows: int = 0
    reply: dict[str, Any] | None = None  # of the agent


Steps = Generator[Query, Result, R]


def run(steps: Generator[S, V, R], perform: Callable[[S], V]) -> R:
    try:
        step = next(steps)
        while True:
            try:
                result = perform(step)
            except Exception as error:
                step = steps.throw(error)
            else:
                step = steps.send(result)
    except StopIteration as end:
        value: R = end.value
        return value


async def run_async(steps: Generator[S, V, R], perform: Callable[[S], Awaitable[V]]) -> R:
    try:
        step = next(steps)
        while True:
            try:
                result = await perform(step)
            except Exception as error:
                step = steps.throw(error)
            else:
                step = steps.send(result)
    except StopIteration as end:
        value: R = end.value
        return value
