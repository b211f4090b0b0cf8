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


def expire(headers: Any, cart: Cart) -> None:
    release_stock(cart["items"])
    carts.delete(headers)


carts = State[Cart](
    connect,
    "cart",
    {"items": [], "expires": None},
    deadline=lambda cart: cart["expires"],  # Unix seconds, an aware datetime, or None
    on_deadline=expire,
)


@app.post("/berth/alarm")
def alarm() -> Any:
    return State.alarm(request.headers)


@app.post("/carts/<key>")
def add(key: str) -> Cart:
    item = request.get_data(as_text=True)

    def change(cart: Cart) -> None:
        cart["items"].append(item)
        cart["expires"] = time.time() + LIFETIME_SECONDS

    return carts.update(request.headers, change)
