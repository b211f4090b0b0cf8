"""relay.js in Python. Usage: DATABASE_URL=postgres://... gunicorn --threads 16 relay_flask:app"""

import os
import struct
from collections.abc import Iterator
from functools import partial
from typing import Any

import psycopg2
from berth_state import Job, Key, Message, State
from flask import Flask, request


def build(words: Iterator[str]) -> Any:
    word = next(words)
    tag, rest = word[0], word[1:]
    if tag == "b":
        return rest == "1"
    if tag == "i":
        return int(rest)
    if tag == "f":
        return struct.unpack("d", struct.pack("q", int(rest)))[0]
    if tag == "s":
        return bytes.fromhex(rest).decode("utf-16-be", "surrogatepass")
    if tag == "[":
        return [build(words) for _ in range(int(rest))]
    if tag == "{":
        return {build(words): build(words) for _ in range(int(rest))}
    return None


def describe(value: Any) -> str:
    if value is None:
        return "n"
    if isinstance(value, bool):
        return f"b{int(value)}"
    if isinstance(value, int):
        return f"i{value}"
    if isinstance(value, float):
        return f"f{struct.unpack('q', struct.pack('d', value))[0]}"
    if isinstance(value, str):
        return "s" + value.encode("utf-16-be", "surrogatepass").hex()
    if isinstance(value, list):
        return " ".join([f"[{len(value)}", *map(describe, value)])
    fields = [f"{describe(name)} {describe(field)}" for name, field in value.items()]
    return " ".join([f"{{{len(fields)}", *sorted(fields)])


def forward(job: Job[Any]) -> Any:
    return lambda relay, key: key.send(relay["to"], f"{job.key}-receiver", "take", job.args)


def take(relay: Any, _: Key, message: Message) -> None:
    relay["got"] = describe(message.args)


app = Flask(__name__)
relays = State[Any](
    partial(psycopg2.connect, os.environ["DATABASE_URL"]),
    "python",
    {"to": "", "got": ""},
    jobs={"forward": forward},
    messages={"take": take},
)


@app.post("/relays/<name>")
def send(name: str) -> str:
    order: Any = request.get_json(force=True)

    def change(relay: Any, key: Key) -> None:
        relay["to"] = order["to"]
        args = build(iter(order["value"].split()))
        if order["viaJob"]:
            key.schedule("forward", args=args)
        else:
            key.send(relay["to"], f"{name}-receiver", "take", args)

    try:
        relays.update(request.headers, change)
    except (TypeError, ValueError) as error:
        return str(error)
    return ""
