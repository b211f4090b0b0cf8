"""The running example of the manual. ../README.md lists its routes and variables."""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import asyncpg
import httpx
from fastapi import Depends, FastAPI

from auth import admin_only, cart_user_only, order_user_only
from cart import open_carts, show_cart
from errors import add_error_handlers
from events import stream_order
from order import show_order
from payment import open_orders, start_payment
from product import open_products, set_product, show_product
from provider import HTTPProvider
from retries import add_item
from saga import place_order
from total import show_total


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    app.state.secret = os.environ["SHOP_SECRET"]
    if not app.state.secret:
        raise ValueError("SHOP_SECRET is empty")
    async with (
        asyncpg.create_pool(os.environ["DATABASE_URL"]) as pool,
        httpx.AsyncClient(base_url=os.environ["AGENT_URL"], timeout=10) as agent,
        # The jobs that call the provider have a timeout of their own.
        httpx.AsyncClient(base_url=os.environ["PROVIDER_URL"], timeout=None) as provider,
    ):
        app.state.agent = agent
        app.state.carts = await open_carts(pool)
        app.state.orders = await open_orders(pool, HTTPProvider(provider))
        app.state.products = await open_products(pool)
        yield
        await app.state.carts.close()
        await app.state.orders.close()
        await app.state.products.close()


app = FastAPI(lifespan=lifespan)
add_error_handlers(app)

cart_user = [Depends(cart_user_only)]
app.get("/carts/{key}", dependencies=cart_user)(show_cart)
app.post("/carts/{key}/items", dependencies=cart_user)(add_item)
app.get("/carts/{key}/total", dependencies=cart_user)(show_total)

order_user = [Depends(order_user_only)]
app.get("/orders/{key}", dependencies=order_user)(show_order)
app.put("/orders/{key}", dependencies=order_user)(place_order)
app.post("/orders/{key}/payment", dependencies=order_user)(start_payment)
app.get("/orders/{key}/events", dependencies=order_user)(stream_order)

app.get("/products/{key}")(show_product)
app.put("/products/{key}", dependencies=[Depends(admin_only)])(set_product)
