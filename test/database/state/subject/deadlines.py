"""The actions and variants of the rows for deadlines. deadlines.js has the same names.

A row plays the part of on_deadline: the callback waits until the row ends it, and meanwhile the row
makes calls with the callback's headers.
"""

import asyncio
import itertools
import queue
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from datetime import datetime, timezone
from typing import Any, NamedTuple
from unittest.mock import patch

from berth_state import AsyncState, State
from berth_state.testing import headers_for, memory

from session import Action, Order, Session, Target, Variant, awaited

ticks = itertools.count()


def unreadable(_: object) -> None:
    raise Exception("unreadable cart")


# The ways in which a cart can state its deadline. Its field "at" is in Unix seconds.
FORMS: dict[str, Callable[[Any], object]] = {
    "number": lambda seconds: seconds,
    "date": lambda seconds: datetime.fromtimestamp(seconds, timezone.utc),
    "naiveDate": datetime.fromtimestamp,
    "unchanged": lambda value: value,
    "clock": lambda seconds: seconds + next(ticks) / 100,  # differs in each call, as time.time()
    "unreadable": unreadable,
}


def deadline(cart: Any) -> Any:
    return None if cart["at"] is None else FORMS[cart.get("form", "number")](cart["at"])


class Callback(NamedTuple):
    headers: Any
    end: Future[None]
    is_stopped: Callable[[], bool]


class Callbacks:
    """Has the calls of one State's on_deadline."""

    def __init__(self, is_async: bool) -> None:
        self.all: list[Callback] = []
        self.begun: Any = asyncio.Queue() if is_async else queue.Queue()  # the value of each

    def begin(self, headers: Any, cart: Any, is_stopped: Callable[[], bool]) -> Future[None]:
        callback = Callback(headers, Future(), is_stopped)
        self.all.append(callback)
        self.begun.put_nowait(cart)
        return callback.end

    def run_in_thread(self, headers: Any, cart: Any, canceled: threading.Event) -> None:
        self.begin(headers, cart, canceled.is_set).result()

    async def run_in_task(self, headers: Any, cart: Any) -> None:
        task = asyncio.current_task()
        assert task
        await asyncio.wrap_future(self.begin(headers, cart, task.cancelled))


def with_deadline(session: Session, target: Target) -> None:
    is_async = target.driver == "asyncpg"
    callbacks = session.notes["callbacks"] = Callbacks(is_async)
    on_deadline = callbacks.run_in_task if is_async else callbacks.run_in_thread
    session.initial = {"items": [], "at": None}
    session.options.update(deadline=deadline, on_deadline=on_deadline)


def with_deadline_and(modify: Callable[[Session], object]) -> Variant:
    def variant(session: Session, target: Target) -> None:
        with_deadline(session, target)
        modify(session)

    return variant


def migrate(cart: Any) -> None:
    if "expires" in cart:
        cart["at"] = cart.pop("expires")


VARIANTS: dict[str, Variant] = {
    "deadline": with_deadline,
    "deadline-migrated": with_deadline_and(lambda s: s.options.update(migrate=[migrate])),
    "deadline-in-memory": with_deadline_and(lambda s: setattr(s, "pool", memory())),
    "deadline-initial": with_deadline_and(lambda s: s.initial.update(at=time.time())),
    "deadline-only": with_deadline_and(lambda s: s.options.pop("on_deadline")),
    "deadline-callback-only": with_deadline_and(lambda s: s.options.pop("deadline")),
    "deadline-async-callback": with_deadline_and(
        lambda s: s.options.update(on_deadline=s.notes["callbacks"].run_in_task)
    ),
}


def merge(order: Order) -> Any:
    """Sets the fields of the argument, but appends its items."""

    def change(cart: Any) -> None:
        cart.update(order.arg, items=cart["items"] + order.arg["items"])

    return order.state.update(order.headers, change)


def callback_of(order: Order) -> Any:
    return order.notes["callbacks"].all[order.arg["index"]]


def end_callback(order: Order) -> None:
    if error := order.arg["error"]:
        callback_of(order).end.set_exception(Exception(error))
    else:
        callback_of(order).end.set_result(None)


def in_callback(order: Order) -> Any:
    own = callback_of(order).headers
    headers = dict(own) if order.arg["copiesHeaders"] else own
    if change := order.arg["change"]:
        return merge(order._replace(headers=headers, arg=change))
    return order.state.delete(headers)


async def expire_in_memory(state_class: Any, start: int) -> object:
    """Replaces the clock of the whole process.

    Returns the response and the items before and at the deadline.
    """
    headers = headers_for("memo/1")
    open_state = state_class if state_class is State else state_class.open
    carts: Any
    options = {"deadline": deadline, "on_deadline": lambda own, _: carts.delete(own)}
    with patch("time.time", return_value=start) as clock:
        carts = await awaited(open_state(memory(), "memo", {"items": [], "at": None}, **options))
        await awaited(carts.update(headers, lambda cart: cart.update(items=["a"], at=start + 60)))
        seen = []
        for seconds in (59, 60):
            clock.return_value = start + seconds
            seen.append(await awaited(state_class.alarm(headers)))
            seen.append((await awaited(carts.get(headers)))["items"])
    return seen


def start_expiry_in_memory(order: Order) -> Any:
    expiry: Any = expire_in_memory(type(order.state), order.arg)
    return expiry if isinstance(order.state, AsyncState) else asyncio.run(expiry)


ACTIONS: dict[str, Action] = {
    "alarm": lambda order: type(order.state).alarm(order.headers),
    "merge": merge,
    "awaitCallback": lambda order: order.notes["callbacks"].begun.get(),
    "countCallbacks": lambda order: len(order.notes["callbacks"].all),
    "isStopped": lambda order: order.notes["callbacks"].all[order.arg].is_stopped(),
    "endCallback": end_callback,
    "inCallback": in_callback,
    "expireInMemory": start_expiry_in_memory,
}
