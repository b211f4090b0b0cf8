"""Usage: python3 memory.py KEYS DRIVER [URL]

Changes each key once, and prints by how many MiB the peak of the resident memory has grown.
Without a URL of PostgreSQL, the driver is one that stores nothing, and so takes a fraction of the
time.
"""

import asyncio
import resource
import socket
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import asyncpg
import psycopg2
from berth_state import AsyncState, State

CALLERS = 256
ROW = (1, 0, None)
QUIET_SOCKET, QUIET_PEER = socket.socketpair()


class EmptyConnection:
    """It is also its own cursor."""

    __module__ = "psycopg2"
    rowcount = 1
    info = SimpleNamespace(transaction_status=0)

    def cursor(self) -> "EmptyConnection":
        return self

    def fetchall(self) -> object:
        return [ROW]

    def fileno(self) -> int:
        return QUIET_SOCKET.fileno()

    def ignore(self, *_: object) -> None:
        pass

    __enter__ = cursor
    __exit__ = execute = commit = close = ignore


class EmptyPool:
    """It is also its own connection."""

    async def acquire(self, **_: object) -> "EmptyPool":
        return self

    async def fetch(self, *_: object, **__: object) -> object:
        return [ROW]

    async def execute(self, *_: object, **__: object) -> str:
        return "UPDATE 1"

    def is_in_transaction(self) -> bool:
        return False

    release = execute
    fetchrow = fetch


def add_item(cart: Any) -> None:
    cart["items"].append(1)


def use_threads(requests: Iterator[dict[str, str]], url: str) -> None:
    connect: Any = partial(psycopg2.connect, url) if url else EmptyConnection
    carts = State[Any](connect, "cart", {"items": []})
    for headers in requests:
        carts.update(headers, add_item)


async def use_asyncio(requests: Iterator[dict[str, str]], url: str) -> None:
    pool = await asyncpg.create_pool(url) if url else EmptyPool()
    group_commit = None if url else False  # or the State would warn of the empty pool
    carts = await AsyncState[Any].open(pool, "cart", {"items": []}, group_commit=group_commit)

    async def call() -> None:
        for headers in requests:
            await carts.update(headers, add_item)

    await asyncio.gather(*(call() for _ in range(CALLERS)))


def main(keys: str, driver: str, url: str = "") -> None:
    requests = ({"Berth-Identity": f"cart/{n:036}", "Berth-Epoch": "1"} for n in range(int(keys)))
    before = int(Path("/proc/self/statm").read_text().split()[1]) * resource.getpagesize()
    if driver == "asyncpg":
        asyncio.run(use_asyncio(requests, url))
    else:
        use_threads(requests, url)
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024
    print((peak - before) // 2**20 + 1)


main(*sys.argv[1:])
