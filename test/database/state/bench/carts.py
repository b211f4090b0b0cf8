"""Usage: python3 carts.py berth|hints|row-lock PORT URL

A write adds one to the count of a cart. carts.js is the same service in Express.
"""

import json
import sys
from typing import Any

import asyncpg
import uvicorn
from berth_state import AsyncState
from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse

storage, port, url = sys.argv[1:]
INITIAL = {"count": 0, "items": [{"name": f"item-{n}", "quantity": 1} for n in range(5)]}
app = FastAPI()


@app.on_event("startup")
async def start() -> None:
    app.state.pool = await asyncpg.create_pool(url, min_size=16, max_size=16)
    if storage != "row-lock":
        app.state.carts = await AsyncState.open(app.state.pool, f"fastapi-{storage}", INITIAL)


@app.get("/carts/{key}")
async def show(key: str, request: Request) -> JSONResponse:
    if storage != "row-lock":
        return JSONResponse(await app.state.carts.get(request.headers))
    text = await app.state.pool.fetchval("SELECT value FROM documents WHERE identity = $1", key)
    return JSONResponse(json.loads(text) if text else INITIAL)


@app.post("/carts/{key}")
async def add(key: str, request: Request) -> JSONResponse:
    if storage != "row-lock":
        return JSONResponse(await app.state.carts.update(request.headers, add_one))
    async with app.state.pool.acquire() as db, db.transaction():
        cart = json.loads(await lock(db, key))
        add_one(cart)
        update = "UPDATE documents SET value = $2 WHERE identity = $1"
        await db.execute(update, key, json.dumps(cart))
    return JSONResponse(cart)


def add_one(cart: Any) -> None:
    cart["count"] += 1


async def lock(db: Any, key: str) -> Any:
    select = "SELECT value FROM documents WHERE identity = $1 FOR UPDATE"
    insert = "INSERT INTO documents VALUES ($1, $2) ON CONFLICT DO NOTHING RETURNING value"
    while True:
        text = await db.fetchval(select, key) or await db.fetchval(insert, key, json.dumps(INITIAL))
        if text:
            return text


# The callers do not retry on a connection that the server has just closed.
uvicorn.run(
    app,
    port=int(port),
    loop="uvloop",
    http="httptools",
    log_level="warning",
    timeout_keep_alive=3600,
)
