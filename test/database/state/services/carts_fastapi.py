"""Usage: DATABASE_URL=postgres://... uvicorn carts_fastapi:app --port PORT"""

import os

import asyncpg
from berth_state import AsyncState
from fastapi import FastAPI, Request

app = FastAPI()


@app.on_event("startup")
async def start() -> None:
    pool = await asyncpg.create_pool(os.environ["DATABASE_URL"])
    app.state.carts = await AsyncState.open(pool, "cart", {"items": []})


@app.post("/carts/{key}")
async def add(request: Request) -> object:
    item = (await request.body()).decode()
    return await app.state.carts.update(request.headers, lambda cart: cart["items"].append(item))


@app.get("/carts/{key}")
async def show(request: Request) -> object:
    return await app.state.carts.get(request.headers)
