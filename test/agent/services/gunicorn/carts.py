"""Carts under a cookie that the service generates. It caches them, and stores each change."""

import json
import os
import threading
import uuid
from pathlib import Path

from flask import Flask, Response, jsonify, request

app = Flask(__name__)
carts: dict[tuple[uuid.UUID, str | None], list[str]] = {}
lock = threading.Lock()


@app.post("/cart")
def add() -> Response:
    cart = uuid.UUID(request.cookies["cart"]) if "cart" in request.cookies else uuid.uuid4()
    path = Path(os.environ["DATA"], f"{cart}.json")
    version = (cart, request.headers.get("Berth-Epoch"))
    item = request.get_data(as_text=True)
    with lock:
        if version not in carts:
            carts[version] = json.loads(path.read_text()) if path.exists() else []
        items = [*carts.pop(version), item]  # a failed write leaves no copy
        temporary = path.with_suffix(f".{os.getpid()}")
        temporary.write_text(json.dumps(items))
        temporary.replace(path)
        carts[version] = items
        response = jsonify(items)
    response.set_cookie("cart", str(cart))
    return response
