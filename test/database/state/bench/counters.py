"""Usage: python3 counters.py PORT URL

A request adds one to a count. Its job or its message adds one to "done". counters.js is the same
service in Express.
"""

import sys
import time
from typing import Any

import asyncpg
import uvicorn
from berth_state import AsyncState
from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse

WAITING_JOBS = 1000
DAY_SECONDS = 86_400

port, url = sys.argv[1:]
app = FastAPI()


def microseconds() -> int:
    return time.time_ns() // 1000


def finish(counter: Any, *_: object) -> None:
    counter["done"] += 1


async def run_job(job: Any) -> Any:
    if job.args:
        print("started", job.args, microseconds(), flush=True)
    return finish


@app.on_event("startup")
async def start() -> None:
    pool = await asyncpg.create_pool(url, min_size=16, max_size=16)
    options: dict[str, Any] = {"jobs": {"finish": run_job}, "messages": {"finish": finish}}
    initial = {"count": 0, "done": 0}
    app.state.counters = await AsyncState.open(pool, "counter", initial, **options)


@app.post("/counters/{key}")
async def add(request: Request) -> JSONResponse:
    query = request.query_params

    def change(counter: Any, key: Any) -> None:
        counter["count"] += 1
        if query["work"] == "job":
            key.schedule("finish", args=query.get("sample", ""))
        elif query["work"] == "message":
            key.send("counter", query["to"], "finish", "")
        elif query["work"] == "fan-out":
            for i in range(int(query["n"])):
                key.send("counter", f"{query['to']}{i}", "finish", "")
        elif query["work"] == "waiting":
            for i in range(WAITING_JOBS):
                key.schedule("finish", id=str(i), at=time.time() + DAY_SECONDS, args="")

    await app.state.counters.update(request.headers, change)
    return JSONResponse(microseconds())


# The callers do not retry on a connection that the server has just closed.
uvicorn.run(
    app,
    port=int(port),
    loop="uvloop",
    http="httptools",
    log_level="warning",
    timeout_keep_alive=3600,
)
