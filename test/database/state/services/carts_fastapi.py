"""Usage: DATABASE_URL=postgres://... uvicorn carts_fastapi:app --port PORT"""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import asyncpg
from berth_state import AsyncState
from fastapi import FastAPI, Request


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with asyncpg.create_pool(os.environ["DATABASE_URL"]) as pool:
        app.state.carts = await AsyncState.open(pool, "cart", {"items": []})
        yield
        await app.state.carts.close()


app = FastAPI(lifespan=lifespan)


@app.post("/carts/{key}")
async def add(request: Request) -> object:
    item = (await request.body()).decode()
    return await app.state.carts.update(request.headers, lambda cart: cart["items"].append(item))


@app.get("/carts/{key}")
async def show(request: Request) -> object:
    return await app.state.carts.get(request.headers)
