"""The shop's support chat, a separate program.

It streams a model's answers, stores a long conversation in parts, and erases a conversation.
It does not authenticate users.
"""

import asyncio
import json
import logging
import os
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager
from typing import TypedDict

import asyncpg
from berth_state import AsyncJob, AsyncState, Key, Message, StateError, with_policy
from fastapi import FastAPI, HTTPException, Request
from fastapi.responses import StreamingResponse
from pydantic import BaseModel, Field

# This is small, so that the second question of a chat already moves a part.
LINES_PER_PART = 2


class Chat(TypedDict):  # its key is the ID of its customer
    lines: list[str]
    parts: int  # how many parts hold the earlier lines
    answering: bool


class Part(TypedDict):
    lines: list[str]


class Question(BaseModel):
    question: str = Field(min_length=1, max_length=1000)


async def model(question: str) -> AsyncIterator[str]:
    """Stands in for a language model, and yields the tokens of its answer."""
    for token in "It", " ships", " today.":
        await asyncio.sleep(0.3)
        yield token


listeners: dict[str, set[asyncio.Queue[object]]] = {}  # by the chat's key


async def answer(job: AsyncJob[Chat]) -> Callable[[Chat], None]:
    if job.attempt > 3:
        return add_answer("Please ask again.")
    draft = ""
    async for token in model(job.args):
        draft += token
        for queue in listeners.get(job.key, ()):
            if not queue.full():  # a slow client skips drafts
                queue.put_nowait({"draft": draft})
    return add_answer(draft)


def add_answer(text: str) -> Callable[[Chat], None]:
    def add(chat: Chat) -> None:
        chat["lines"].append(text)
        chat["answering"] = False

    return add


def move_full_part(chat: Chat, key: Key, customer: str) -> None:
    if len(chat["lines"]) >= LINES_PER_PART:
        key.send("part", f"{customer}-{chat['parts']}", "store", {"lines": chat["lines"]})
        chat["lines"] = []
        chat["parts"] += 1


def store_part(part: Part, key: Key, message: Message) -> None:
    part["lines"] = message.args["lines"]


def erase_chat(chat: Chat, key: Key, customer: str) -> None:
    for number in range(chat["parts"]):
        key.send("part", f"{customer}-{number}", "erase")
    key.delete()


def erase_part(part: Part, key: Key, message: Message) -> None:
    key.delete()


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    empty_chat: Chat = {"lines": [], "parts": 0, "answering": False}
    empty_part: Part = {"lines": []}
    async with asyncpg.create_pool(os.environ["DATABASE_URL"]) as pool:
        app.state.chats = await AsyncState.open(
            pool, "chat", empty_chat, jobs={"answer": with_policy(answer, timeout=60)}
        )
        app.state.parts = await AsyncState.open(
            pool, "part", empty_part, messages={"store": store_part, "erase": erase_part}
        )
        yield
        await app.state.chats.close()
        await app.state.parts.close()


app = FastAPI(lifespan=lifespan)


@app.get("/chats/{key}")
async def show_chat(request: Request) -> object:
    return await app.state.chats.get(request.headers)


@app.get("/parts/{key}")
async def show_part(request: Request) -> object:
    return await app.state.parts.get(request.headers)


@app.post("/chats/{customer}")
async def ask(request: Request, customer: str, body: Question) -> object:
    def add_question(chat: Chat, key: Key) -> None:
        if chat["answering"]:
            raise HTTPException(409, "wait for the answer")
        move_full_part(chat, key, customer)
        chat["lines"].append(body.question)
        chat["answering"] = True
        key.schedule("answer", args=body.question)

    return await app.state.chats.update(request.headers, add_question)


@app.delete("/chats/{customer}")
async def erase(request: Request, customer: str) -> object:
    chats: AsyncState[Chat] = app.state.chats
    return await chats.update(request.headers, lambda chat, key: erase_chat(chat, key, customer))


@app.get("/chats/{customer}/events")
async def stream(request: Request, customer: str) -> StreamingResponse:
    await app.state.chats.get(request.headers)  # as in the order's stream
    queue: asyncio.Queue[object] = asyncio.Queue(16)

    async def follow_chat() -> None:
        try:
            async with aclosing(app.state.chats.watch(request.headers)) as updates:
                async for chat in updates:
                    await queue.put(chat)
        except StateError as error:
            if not error.has_moved:
                logging.exception("the stream of a chat has failed")
        await queue.put(None)  # ends the stream

    async def events() -> AsyncIterator[str]:
        listeners.setdefault(customer, set()).add(queue)
        following = asyncio.create_task(follow_chat())
        try:
            while (event := await queue.get()) is not None:
                yield f"data: {json.dumps(event, separators=(',', ':'))}\n\n"
        finally:
            following.cancel()
            listeners[customer].remove(queue)
            if not listeners[customer]:
                del listeners[customer]

    return StreamingResponse(events(), media_type="text/event-stream")
