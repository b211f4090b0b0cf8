"""The smallest complete service: it keeps a cart for each key in PostgreSQL."""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import asyncpg
from berth_state import AsyncState
from fastapi import FastAPI, Request
from fastapi.responses import PlainTextResponse

Cart = dict[str, list[str]]


class Duplicate(Exception):
    pass


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with asyncpg.create_pool(os.environ["DATABASE_URL"]) as pool:
        app.state.carts = await AsyncState.open(pool, "cart", {"items": []})
        yield
        await app.state.carts.close()


app = FastAPI(lifespan=lifespan)


@app.get("/carts/{key}")
async def show(request: Request) -> object:
    return await app.state.carts.get(request.headers)


@app.post("/carts/{key}/items/{product}")
async def add(request: Request, product: str) -> object:
    def append(cart: Cart) -> None:
        if product in cart["items"]:
            raise Duplicate
        cart["items"].append(product)

    try:
        return await app.state.carts.update(request.headers, append)
    except Duplicate:  # after any other error, FastAPI responds with status 500
        return PlainTextResponse("the cart already contains this product", 409)
