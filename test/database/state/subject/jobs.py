"""The actions and variants for jobs, messages, key and watch. jobs.js has the same names.

A row writes each change as a script: a list of steps, each with its arguments. It also plays the
job "work", which waits until the row ends it, even after it is canceled.
"""

import asyncio
import queue
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from datetime import datetime, timezone
from functools import partial, wraps
from typing import Any, NamedTuple
from unittest.mock import patch

from berth_state import RetryAfter, State, StateError, testing, with_policy

import deadlines
from session import Action, Order, Session, Target, Variant, then

Script = list[list[Any]]


class Context(NamedTuple):
    cart: Any = None
    key: Any = None
    notes: Any = None


def schedule_and_modify(context: Context) -> None:
    args = ["kept"]
    context.key.schedule("work", args=args)
    args.append("lost")


def nested(levels: int) -> object:
    value: object = 0
    for _ in range(levels):
        value = [value]
    return value


def throw(error: Exception) -> None:
    raise error


def retry_after(_: Context, seconds: float) -> None:
    raise RetryAfter(seconds) from Exception("status 429")


def catch(context: Context, step: list[Any]) -> None:
    try:
        run_step(context, step)
    except Exception:
        context.cart["items"].append("caught")


# Times are in Unix seconds.
STEPS: dict[str, Callable[..., object]] = {
    "add": lambda c, item: c.cart["items"].append(item),
    "setDeadline": lambda c, at: c.cart.update(at=at),
    "schedule": lambda c, name, options: c.key.schedule(name, **options),
    "scheduleBare": lambda c, name: c.key.schedule(name),
    "scheduleAtDate": lambda c, at: c.key.schedule(
        "work", at=datetime.fromtimestamp(at, timezone.utc)
    ),
    "scheduleSet": lambda c, id: c.key.schedule("work", id=id, args={1}),
    "scheduleLarge": lambda c, length: c.key.schedule("work", args="x" * length),
    "scheduleAndModify": schedule_and_modify,
    "cancel": lambda c, id: c.key.cancel(id),
    "send": lambda c, kind, receiver, name, args: c.key.send(kind, receiver, name, args),
    "sendSet": lambda c: c.key.send("wallet", "1", "do", {1}),
    "sendLarge": lambda c, length: c.key.send("wallet", "1", "do", "x" * length),
    "addNested": lambda c, levels: c.cart["items"].append(nested(levels)),
    "scheduleNested": lambda c, levels: c.key.schedule("work", args=nested(levels)),
    "sendNested": lambda c, levels: c.key.send("wallet", "1", "do", nested(levels)),
    "removeField": lambda c, name: c.cart.pop(name),
    "clear": lambda c: c.cart.update(items=[]),
    "delete": lambda c: c.key.delete(),
    "keepToken": lambda c: c.cart["items"].append(c.key.schedule_with_token("work", id="a")),
    "retryAfter": retry_after,
    "keepKey": lambda c: c.notes.update(key=c.key),
    "throw": lambda _: throw(Exception("sold out")),
    "throwStateError": lambda _: throw(StateError("another key has moved")),
    "catch": catch,
}


def run_step(context: Context, step: list[Any]) -> None:
    STEPS[step[0]](context, *step[1:])


def change_of(notes: Any, script: Script) -> Callable[[Any, Any], None]:
    def change(cart: Any, key: Any) -> None:
        for step in script:
            run_step(Context(cart, key, notes), step)

    return change


class Attempt(NamedTuple):
    job: Any
    end: Future[Script | None]
    aborted: Any  # an Event of threading or of asyncio


class Attempts:
    """Has the calls of one State's job "work"."""

    def __init__(self, notes: Any, is_async: bool) -> None:
        self.notes = notes
        self.all: list[Attempt] = []
        self.begun: Any = asyncio.Queue() if is_async else queue.Queue()  # what each has got

    def begin(self, job: Any, aborted: Any) -> Attempt:
        attempt = Attempt(job, Future(), aborted)
        self.all.append(attempt)
        names = ("key", "value", "args", "token", "attempt")
        self.begun.put_nowait({name: getattr(job, name) for name in names})
        return attempt

    def result_of(self, script: Script | None) -> object:
        if script and script[0][0] == "inHandler":
            run_step(Context(), script[0][1])
        if script == [["returnValue"]]:
            return {"items": ["lost"]}
        return change_of(self.notes, script) if script else None

    def run_in_thread(self, job: Any) -> object:
        return self.result_of(self.begin(job, job.canceled).end.result())

    async def run_in_task(self, job: Any) -> object:
        attempt = self.begin(job, asyncio.Event())
        end = asyncio.wrap_future(attempt.end)
        while not end.done():
            try:
                await asyncio.shield(end)
            except asyncio.CancelledError:
                attempt.aborted.set()
        return self.result_of(end.result())


def sign(cart: Any, _: Any, message: Any) -> None:
    cart["items"] += [message.sender.kind, message.sender.key]


def with_jobs(session: Session, target: Target) -> None:
    is_async, notes = target.driver == "asyncpg", session.notes
    attempts = notes["attempts"] = Attempts(notes, is_async)

    def do(job: Any) -> object:
        return change_of(notes, job.args)

    async def do_in_task(job: Any) -> object:
        return do(job)

    session.options["jobs"] = {
        "work": attempts.run_in_task if is_async else attempts.run_in_thread,
        "do": do_in_task if is_async else do,
    }
    session.options["messages"] = {
        "do": lambda cart, key, message: change_of(notes, message.args)(cart, key),
        "sign": sign,
    }


def with_jobs_and(modify: Variant) -> Variant:
    def variant(session: Session, target: Target) -> None:
        with_jobs(session, target)
        modify(session, target)

    return variant


def add_hanging_job(timeout: float, session: Session, target: Target) -> None:
    """Adds the job "hang", which ends only with its cancellation."""
    hanging: list[object] = []

    @contextmanager
    def counted() -> Iterator[None]:
        hanging.append(None)
        session.notes["mostHanging"] = max(session.notes.get("mostHanging", 0), len(hanging))
        try:
            yield
        finally:
            hanging.pop()

    def hang(job: Any) -> None:
        with counted():
            job.canceled.wait()

    async def hang_in_task(_: Any) -> None:
        with counted():
            await asyncio.Event().wait()

    function = hang_in_task if target.driver == "asyncpg" else hang
    session.options["jobs"]["hang"] = with_policy(function, timeout=timeout, max_running=1)


def add_hanging_job_in_memory(session: Session, target: Target) -> None:
    session.pool = store
    add_hanging_job(0.05, session, target)


def add_step(session: Session, _: Target) -> None:
    script: Script = [["add", "step"], ["schedule", "work", {"id": "of-step"}]]
    session.options["migrate"] = [change_of(session.notes, script)]


def with_job_of_other_class(session: Session, target: Target) -> None:
    function = (lambda _: None) if target.driver == "asyncpg" else do_nothing
    session.options["jobs"] = {"work": function}


async def do_nothing(*_: object) -> None:
    pass


class Adder:
    def __call__(self, cart: Any, key: Any) -> None:
        self.add("object", cart, key)

    def add(self, item: str, cart: Any, key: Any) -> None:
        key.cancel("none")
        cart["items"].append(item)

    def add_without_key(self, cart: Any) -> None:
        cart["items"].append("method")


def decorated(function: Callable[..., None]) -> Callable[..., None]:
    return wraps(function)(lambda *arguments: function(*arguments))


def add_item(cart: Any, item: str) -> None:
    cart["items"].append(item)


CHANGES: dict[str, Any] = {
    "default": lambda cart, item="default": cart["items"].append(item),
    "method": Adder().add_without_key,
    "object": Adder(),
    "partial": partial(Adder().add, "partial"),
    "keyword": partial(add_item, item="keyword"),
    "decorated": decorated(partial(Adder().add, "decorated")),
}

store = testing.memory()  # that of all States of the variant "jobs-in-memory"

VARIANTS: dict[str, Variant] = {
    "jobs": with_jobs,
    "jobs-empty": lambda s, _: s.options.update(jobs={}),
    "jobs-only-messages": with_jobs_and(lambda s, _: s.options.pop("jobs")),
    "jobs-no-function": lambda s, _: s.options.update(jobs={"work": "work"}),
    "jobs-of-other-class": with_job_of_other_class,
    "messages-async": lambda s, _: s.options.update(messages={"do": do_nothing}),
    "messages-without-key": lambda s, _: s.options.update(messages={"do": lambda cart, m: None}),
    "jobs-in-memory": with_jobs_and(lambda s, _: setattr(s, "pool", store)),
    "jobs-policy": with_jobs_and(partial(add_hanging_job, 0.05)),
    "jobs-policy-never": with_jobs_and(partial(add_hanging_job, float("inf"))),
    "jobs-policy-invalid": with_jobs_and(partial(add_hanging_job, 0)),
    "jobs-policy-in-memory": with_jobs_and(add_hanging_job_in_memory),
    "jobs-and-deadline": with_jobs_and(deadlines.with_deadline),
    "jobs-and-step": with_jobs_and(add_step),
}


def has_threads(order: Order) -> bool:
    return isinstance(order.state, State)


def list_jobs(order: Order) -> Any:
    def fields_of(entry: Any) -> object:
        jobs = [[j.name, j.id, j.to, j.at, j.attempts, j.error] for j in entry.jobs]
        return [entry.key, entry.value, jobs]

    async def collect() -> object:
        return [fields_of(entry) async for entry in order.state.list()]

    return [fields_of(entry) for entry in order.state.list()] if has_threads(order) else collect()


def attempt_of(order: Order) -> Any:
    return order.notes["attempts"].all[order.arg["index"]]


def start_watch(order: Order, **options: Any) -> None:
    values = order.state.watch(order.headers, **options)
    order.notes[f"watch {order.arg}"] = iter(values) if has_threads(order) else aiter(values)


def next_value(order: Order) -> Any:
    """Returns None once the watch has ended."""
    values = order.notes[f"watch {order.arg}"]
    return next(values, None) if has_threads(order) else anext(values, None)


def run_jobs(order: Order) -> Any:
    run = testing.run_jobs if has_threads(order) else testing.run_jobs_async
    return then(run(store), lambda _: None)


def set_clock(order: Order) -> None:
    """Replaces the clock of the whole process."""
    patch("time.time", return_value=order.arg).start()


ACTIONS: dict[str, Action] = {
    "change": lambda order: order.state.update(order.headers, change_of(order.notes, order.arg)),
    "changeWith": lambda order: order.state.update(order.headers, CHANGES[order.arg]),
    "chainSchedules": lambda order: order.state.update(
        order.headers, lambda _, k: k.schedule("work") or k.schedule("work") or k.schedule("work")
    ),
    "useKeptKey": lambda order: run_step(Context(key=order.notes["key"]), order.arg),
    "listJobs": list_jobs,
    "awaitAttempt": lambda order: order.notes["attempts"].begun.get(),
    "countAttempts": lambda order: len(order.notes["attempts"].all),
    "endAttempt": lambda order: attempt_of(order).end.set_result(order.arg["script"]),
    "updateInAttempt": lambda order: attempt_of(order).job.update(
        change_of(order.notes, order.arg["script"])
    ),
    "modifyValueOfAttempt": lambda order: attempt_of(order).job.value["items"].append("lost"),
    "spanOfAttempt": lambda order: attempt_of(order).job.traceparent,
    "mostHanging": lambda order: order.notes["mostHanging"],
    "isAborted": lambda order: attempt_of(order).aborted.is_set(),
    "awaitAbort": lambda order: attempt_of(order).aborted.wait(),
    "startWatch": start_watch,
    "startShortWatch": lambda order: start_watch(order, timeout=0.05),
    "nextValue": next_value,
    "runJobs": run_jobs,
    "setClock": set_clock,
}
