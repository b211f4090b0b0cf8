"""Usage: python3 timers.py plain|deadline berth PORT URL

A write adds one to the count of a cart, and postpones its expiry. With plain, the State has no
options, so nothing expires. timers.js is the same service in Express.
"""

import sys
import time
from typing import Any

import asyncpg
import uvicorn
from berth_state import AsyncState
from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse

mode, _, port, url = sys.argv[1:]
ITEMS = [{"name": f"item-{n}", "quantity": 1} for n in range(5)]
INITIAL = {"count": 0, "expires": None, "items": ITEMS}
app = FastAPI()


@app.on_event("startup")
async def start() -> None:
    pool = await asyncpg.create_pool(url, min_size=16, max_size=16)
    options: dict[str, Any] = {}
    if mode == "deadline":
        options["deadline"] = lambda cart: cart["expires"]
        options["on_deadline"] = lambda headers, _: app.state.carts.delete(headers)
    app.state.carts = await AsyncState.open(pool, f"fastapi-{mode}", INITIAL, **options)


@app.get("/carts/{key}")
async def show(key: str, request: Request) -> JSONResponse:
    return JSONResponse(await app.state.carts.get(request.headers))


@app.post("/carts/{key}")
async def add(key: str, request: Request) -> JSONResponse:
    def change(cart: Any) -> None:
        cart["count"] += 1
        cart["expires"] = int(request.headers.get("expires-at", 0)) or time.time() + 3600

    return JSONResponse(await app.state.carts.update(request.headers, change))


# The callers do not retry on a connection that the server has just closed.
uvicorn.run(
    app,
    port=int(port),
    loop="uvloop",
    http="httptools",
    log_level="warning",
    timeout_keep_alive=3600,
)
