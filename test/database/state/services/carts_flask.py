"""Usage: DATABASE_URL=postgres://... gunicorn --threads 16 --bind 127.0.0.1:PORT carts_flask:app"""

import os
from functools import partial

import psycopg
from berth_state import State
from flask import Flask, request

Cart = dict[str, list[str]]

app = Flask(__name__)
url = os.environ["DATABASE_URL"]
connect = partial(psycopg.connect, url, connect_timeout=3)
carts = State[Cart](connect, "cart", {"items": []})


@app.post("/carts/<key>")
def add(key: str) -> Cart:
    item = request.get_data(as_text=True)
    return carts.update(request.headers, lambda cart: cart["items"].append(item))


@app.get("/carts/<key>")
def show(key: str) -> Cart:
    return carts.get(request.headers)
