"""Usage: python3 invoices.py PORT URL

The service in Python. state_linux_test.go describes its protocol.
"""

import json
import sys
import time
from typing import Any

import asyncpg
import uvicorn
from berth_state import AsyncState, with_policy
from fastapi import FastAPI, Request
from fastapi.responses import PlainTextResponse

port, url = sys.argv[1:]
FAR_FUTURE = int(time.time()) + 86_400
app = FastAPI()
states: dict[str, AsyncState[Any]] = {}


def increment(invoice: Any) -> None:
    invoice["count"] += 1


def finish(invoice: Any) -> None:
    invoice["count"] += 1
    app.state.finished += 1


def copy_sample(invoice: Any) -> None:
    invoice.update(json.loads(app.state.sample))


def schedule(invoice: Any, key: Any) -> None:
    increment(invoice)
    key.schedule("count")


def schedule_limited(invoice: Any, key: Any) -> None:
    increment(invoice)
    key.schedule("limited")


def schedule_later(invoice: Any, key: Any) -> None:
    increment(invoice)
    key.schedule_with_token("count", id="due", at=FAR_FUTURE)


def cancel(invoice: Any, key: Any) -> None:
    increment(invoice)
    key.cancel("due")


def send(invoice: Any, key: Any) -> None:
    increment(invoice)
    key.send("worker", "inbox", "count")


async def count(job: Any) -> Any:
    return finish


def deadline(invoice: Any) -> int | None:
    return FAR_FUTURE + int(invoice["count"]) if invoice["count"] else None


async def ignore_deadline(headers: Any, invoice: Any) -> None:
    pass


@app.on_event("startup")
async def start() -> None:
    app.state.pool = await asyncpg.create_pool(url, min_size=16, max_size=16)
    app.state.finished = 0
    handlers: dict[str, Any] = {
        "jobs": {"count": count, "limited": with_policy(count, timeout=60, max_running=1)},
        "messages": {"count": lambda v, key, m: finish(v)},
    }
    options: dict[str, dict[str, Any]] = {
        "plain": {},
        "timed": {"deadline": deadline, "on_deadline": ignore_deadline},
        "worker": handlers,
        "repaired": handlers,
        "stepped": {"migrate": [increment]},
        "swept": {"migrate": [increment]},
    }
    for kind, chosen in options.items():
        initial = {"count": 0, "lines": {}}
        states[kind] = await AsyncState.open(app.state.pool, kind, initial, **chosen)


async def write(text: str) -> None:
    await app.state.pool.execute("UPDATE samples SET value = $1 WHERE id = 1", text)


async def select_rows() -> int:
    query = "SELECT value FROM berth_state WHERE identity LIKE 'swept/%'"
    rows = await app.state.pool.fetch(query)
    for row in rows:
        json.loads(row["value"].removeprefix("v1:"))
    return len(rows)


async def select_headers() -> int:
    query = "SELECT split_part(value, chr(10), 1) FROM berth_state WHERE identity LIKE 'repaired/%'"
    rows = await app.state.pool.fetch(query)
    for row in rows:
        json.loads(row[0].removeprefix("j"))
    return len(rows)


async def run(state: AsyncState[Any], request: Request, op: str) -> int:
    headers = request.headers
    match op:
        case "set":
            app.state.sample = (await request.body()).decode()
            await state.update(headers, copy_sample)
        case "get":
            await state.get(headers)
        case "update":
            return int((await state.update(headers, increment))["count"])
        case "parse":
            json.loads(app.state.sample)
        case "write":
            await write(app.state.sample)
        case "rewrite":
            await write(json.dumps(json.loads(app.state.sample), separators=(",", ":")))
        case "select":
            return await select_rows()
        case "headers":
            return await select_headers()
        case "list":
            return len([key async for key, _ in states["swept"].list()])
        case "sweep":
            return await states["swept"].sweep()
        case "schedule":
            await state.update(headers, schedule)
        case "limited":
            await state.update(headers, schedule_limited)
        case "later":
            await state.update(headers, schedule_later)
        case "cancel":
            await state.update(headers, cancel)
        case "send":
            await state.update(headers, send)
        case "finished":
            return int(app.state.finished)
        case _:
            raise ValueError(f"unknown operation {op}")
    return 0


@app.post("/{kind}/{key}")
async def serve(kind: str, key: str, op: str, n: int, request: Request) -> PlainTextResponse:
    if op == "watch":
        async for invoice in states[kind].watch(request.headers):
            if invoice["count"] >= n:
                return PlainTextResponse("0")
    results = [await run(states[kind], request, op) for _ in range(n)]
    return PlainTextResponse(str(results[-1]))


# The callers do not retry on a connection that the server has just closed.
uvicorn.run(app, port=int(port), log_level="warning", timeout_keep_alive=3600)
