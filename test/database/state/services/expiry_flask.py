"""Usage: DATABASE_PORT=3306 LIFETIME_MS=3600000 gunicorn --threads 16 expiry_flask:app"""

import os
import time
from functools import partial
from typing import Any

import pymysql
from berth_state import State
from expiry_stock import LIFETIME_SECONDS, Cart, release_stock
from flask import Flask, request

app = Flask(__name__)
connect = partial(
    pymysql.connect,
    host="127.0.0.1",
    port=int(os.environ["DATABASE_PORT"]),
    user="root",
    database="test",
    connect_timeout=3,
    read_timeout=10,
    write_timeout=10,
)


def fill_outbox(cart: Cart) -> None:
    if cart["expired"] is None:
        cart["outbox"], cart["items"] = cart["items"], []
        cart["expired"], cart["expires"] = cart["expires"], None


def expire(headers: Any, _: Cart) -> None:
    cart = carts.update(headers, fill_outbox)
    release_stock(cart["outbox"])
    if cart["expires"] is None:
        carts.delete(headers)
    else:
        carts.update(headers, lambda cart: cart.update({"outbox": [], "expired": None}))


carts = State[Cart](
    connect,
    "cart",
    {"items": [], "expires": None, "outbox": [], "expired": None},
    deadline=lambda cart: cart["expired"] or cart["expires"],  # Unix seconds, a datetime, or None
    on_deadline=expire,
)


@app.post("/carts/<key>")
def add(key: str) -> Cart:
    item = request.get_data(as_text=True)

    def change(cart: Cart) -> None:
        cart["items"].append(item)
        cart["expires"] = time.time() + LIFETIME_SECONDS

    return carts.update(request.headers, change)
