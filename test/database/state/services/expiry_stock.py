"""What the services with carts that expire share. The side effect goes into a file, for tests."""

import json
import os
import time
from typing import TypedDict

LIFETIME_SECONDS = int(os.environ["LIFETIME_MS"]) / 1000


class Cart(TypedDict):
    items: list[str]
    expires: float | None
    outbox: list[str]
    expired: float | None


def release_stock(items: list[str]) -> None:
    with open("released.jsonl", "a") as file:
        file.write(json.dumps({"items": items, "time": time.time() * 1000}) + "\n")
    time.sleep(0.1)  # as another service would take, so that requests arrive meanwhile
