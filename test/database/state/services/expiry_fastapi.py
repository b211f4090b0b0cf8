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


def fill_outbox(cart: Cart) -> None:
    if cart["expired"] is None:
        cart["outbox"], cart["items"] = cart["items"], []
        cart["expired"], cart["expires"] = cart["expires"], None


async def expire(headers: Any, _: Cart) -> None:
    carts: AsyncState[Cart] = app.state.carts
    cart = await carts.update(headers, fill_outbox)
    await asyncio.to_thread(release_stock, cart["outbox"])
    if cart["expires"] is None:
        await carts.delete(headers)
    else:
        await carts.update(headers, lambda cart: cart.update({"outbox": [], "expired": None}))


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with asyncpg.create_pool(os.environ["DATABASE_URL"]) as pool:
        app.state.carts = await AsyncState[Cart].open(
            pool,
            "cart",
            {"items": [], "expires": None, "outbox": [], "expired": None},
            deadline=lambda cart: cart["expired"] or cart["expires"],
            on_deadline=expire,
        )
        yield


app = FastAPI(lifespan=lifespan)


@app.post("/carts/{key}")
async def add(request: Request) -> object:
    item = (await request.body()).decode()

    def change(cart: Cart) -> None:
        cart["items"].append(item)
        cart["expires"] = time.time() + LIFETIME_SECONDS

    return await app.state.carts.update(request.headers, change)
