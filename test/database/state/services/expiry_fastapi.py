"""Usage: DATABASE_URL=postgres://... LIFETIME_MS=3600000 uvicorn expiry_fastapi:app --port PORT"""

import asyncio
import os
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import asyncpg
from berth_state import AsyncState
from expiry_stock import LIFETIME_SECONDS, Cart, release_stock
from fastapi import FastAPI, Request


async def expire(headers: Any, cart: Cart) -> None:
    await asyncio.to_thread(release_stock, cart["items"])
    await app.state.carts.delete(headers)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with asyncpg.create_pool(os.environ["DATABASE_URL"], timeout=3) as pool:
        app.state.carts = await AsyncState[Cart].open(
            pool,
            "cart",
            {"items": [], "expires": None},
            deadline=lambda cart: cart["expires"],
            on_deadline=expire,
        )
        yield


app = FastAPI(lifespan=lifespan)


@app.post("/berth/alarm")
async def alarm(request: Request) -> object:
    return await AsyncState.alarm(request.headers)


@app.post("/carts/{key}")
async def add(request: Request) -> object:
    item = (await request.body()).decode()

    def change(cart: Cart) -> None:
        cart["items"].append(item)
        cart["expires"] = time.time() + LIFETIME_SECONDS

    return await app.state.carts.update(request.headers, change)
