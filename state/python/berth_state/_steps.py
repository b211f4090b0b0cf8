"""Lets threads and asyncio share the functions that have the rules.

Such a function does no I/O. It yields a step, such as a Query, where it would wait, and gets
the Result or the StateError back.
"""

from collections.abc import Awaitable, Callable, Generator
from typing import Any, NamedTuple, TypeVar

from ._error import StateError
from ._sql import Statement

R = TypeVar("R")
S = TypeVar("S")


class Query(NamedTuple):
    statement: Statement
    arguments: tuple[Any, ...] = ()
    delay: float = 0  # the seconds to wait first


class Result(NamedTuple):
    row: tuple[Any, ...] | None = None  # of a load
    changed_rows: int = 0


Steps = Generator[Query, Result, R]


def run(steps: Generator[S, Result, R], perform: Callable[[S], Result]) -> R:
    try:
        step = next(steps)
        while True:
            try:
                result = perform(step)
            except StateError as error:
                step = steps.throw(error)
            else:
                step = steps.send(result)
    except StopIteration as end:
        value: R = end.value
        return value


async def run_async(steps: Generator[S, Result, R], perform: Callable[[S], Awaitable[Result]]) -> R:
    try:
        step = next(steps)
        while True:
            try:
                result = await perform(step)
            except StateError as error:
                step = steps.throw(error)
            else:
                step = steps.send(result)
    except StopIteration as end:
        value: R = end.value
        return value
