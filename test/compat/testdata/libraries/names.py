"""A user's unit test, which uses each name and type of berth-state that carts.py lacks.

Do not change it to suit a later version.
"""

import asyncio
import time
from collections.abc import Callable
from typing import TypedDict

from berth_state import (
    AsyncJob,
    AsyncState,
    Job,
    Key,
    Message,
    RetryAfter,
    State,
    StateError,
    with_policy,
)
from berth_state.testing import headers_for, memory, run_jobs, run_jobs_async


class Chat(TypedDict):
    lines: list[str]
    expires: float | None


INITIAL = Chat(lines=[], expires=None)
ANSWERED = Chat(lines=["thinking", "chat/ä: tea"], expires=None)
HEADERS = headers_for("chat/ä")
YEAR_2100 = 4102444800


def ask(chat: Chat, key: Key) -> None:
    key.schedule("answer", args="tea")
    key.schedule("answer", id="later", at=YEAR_2100, args="never")
    key.schedule("answer", id="canceled")
    key.cancel("canceled")


def think(chat: Chat) -> None:
    chat["lines"].append("thinking")


def result_of(job: Job[Chat] | AsyncJob[Chat]) -> Callable[[Chat, Key], None]:
    assert (job.key, job.value, job.attempt) == ("ä", INITIAL, 1) and job.token
    return lambda chat, key: key.send("chat", job.key, "say", job.args)


def say(chat: Chat, key: Key, message: Message) -> None:
    chat["lines"].append(f"{message.sender.kind}/{message.sender.key}: {message.args}")


def expire(chat: Chat) -> None:
    chat["expires"] = time.time() - 1


def clear(chat: Chat, key: Key) -> None:
    key.delete()


def deadline(chat: Chat) -> float | None:
    return chat["expires"]


def use_threads() -> None:
    def answer(job: Job[Chat]) -> Callable[[Chat, Key], None]:
        assert not job.canceled.is_set()
        job.update(think)
        return result_of(job)

    def on_deadline(headers: dict[str, str], chat: Chat) -> None:
        chats.update(headers, clear)

    store = memory()
    chats: State[Chat] = State(
        store,
        "chat",
        INITIAL,
        migrate=[expire],
        deadline=deadline,
        on_deadline=on_deadline,
        jobs={"answer": answer},
        messages={"say": say},
        group_commit=True,
        lazy=False,
    )
    watch = chats.watch(HEADERS, timeout=60)
    assert next(watch) == INITIAL
    chats.update(HEADERS, ask)
    run_jobs(store)
    assert next(watch) == ANSWERED
    watch.close()

    [listed] = chats.list()
    [job] = listed.jobs
    assert (listed.key, listed.value) == ("ä", ANSWERED)
    assert (job.name, job.id, job.to, job.at) == ("answer", "later", None, YEAR_2100)
    assert (job.attempts, job.error) == (0, None)
    assert chats.sweep() == 1

    chats.update(HEADERS, expire)
    assert State.alarm(HEADERS) == {"next": None}
    assert chats.get(HEADERS) == INITIAL
    chats.close()


async def use_asyncio() -> None:
    async def answer(job: AsyncJob[Chat]) -> Callable[[Chat, Key], None]:
        await job.update(think)
        return result_of(job)

    async def on_deadline(headers: dict[str, str], chat: Chat) -> None:
        await chats.update(headers, clear)

    store = memory()
    chats: AsyncState[Chat] = await AsyncState.open(
        store,
        "chat",
        INITIAL,
        migrate=[expire],
        deadline=deadline,
        on_deadline=on_deadline,
        jobs={"answer": answer},
        messages={"say": say},
        group_commit=True,
    )
    watch = chats.watch(HEADERS)
    assert await anext(watch) == INITIAL
    await chats.update(HEADERS, ask)
    await run_jobs_async(store)
    assert await anext(watch) == ANSWERED
    await watch.aclose()

    assert [(key, chat) async for key, chat in chats.list()] == [("ä", ANSWERED)]
    assert await chats.sweep() == 1

    await chats.update(HEADERS, expire)
    assert await AsyncState.alarm(HEADERS) == {"next": None}
    assert await chats.get(HEADERS) == INITIAL

    await chats.close()
    try:
        await chats.get(HEADERS)
    except StateError as error:
        assert not error.may_be_stored
    else:
        raise AssertionError("a closed State has served a call")


def use_policy() -> None:
    def schedule(order: dict[str, str], key: Key) -> None:
        order["token"] = key.schedule_with_token("pay")

    def pay(job: Job[dict[str, str]]) -> None:
        assert (job.token, job.traceparent) == (job.value["token"], None)
        raise RetryAfter(30)

    store = memory()
    jobs = {"pay": with_policy(pay, timeout=60, max_running=20)}
    orders = State(store, "order", {"token": ""}, jobs=jobs, group_commit=False)
    orders.update(headers_for("order/1"), schedule)
    try:
        run_jobs(store)
    except RetryAfter as error:
        assert error.seconds == 30
    else:
        raise AssertionError("the job has not failed")
    orders.close()


use_threads()
use_policy()
asyncio.run(use_asyncio())
