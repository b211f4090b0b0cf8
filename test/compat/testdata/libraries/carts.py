"""A service for berth-state, which stores plain values. names.py uses the other exported names.

Its argument is "threads" or "asyncio". Do not change it to suit a later version.
libraries_test.go describes its requests.
"""

import asyncio
import json
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypedDict

import asyncpg
import psycopg2
from berth_state import AsyncState, State, StateError


class Cart(TypedDict):
    items: list[str]


class Refusal(Exception):
    pass


def add(item: str) -> Callable[[Cart], None]:
    return lambda cart: cart["items"].append(item)


def refuse(cart: Cart) -> None:
    cart["items"].append("refused")
    raise Refusal


class ThreadService:
    def __init__(self) -> None:
        self.carts: State[Cart] = State(self.connect, "cart", Cart(items=[]))
        self.notes = State[list[str]](connect=self.connect, kind="cart", initial=[], table="notes")

    def connect(self) -> object:
        return psycopg2.connect("")

    def serve(self, action: str, item: str, headers: dict[str, str]) -> list[str]:
        carts = self.carts
        match action:
            case "get":
                carts.get(headers)["items"].append("only in a copy")
                return carts.get(headers=headers)["items"]
            case "add":
                return carts.update(headers=headers, change=add(item))["items"]
            case "add-together":
                with ThreadPoolExecutor() as threads:
                    results = threads.map(lambda _: carts.update(headers, add(item)), range(3))
                    return max((cart["items"] for cart in results), key=len)
            case "note":
                return self.notes.update(headers, lambda lines: lines.append(item))
            case "delete":
                carts.delete(headers=headers)
                return []
            case "refuse":
                return carts.update(headers, refuse)["items"]
            case "overfill":
                return carts.update(headers, add("x" * (1 << 20)))["items"]
            case "omit-headers":
                return carts.get({})["items"]
            case "fail":  # as a service's own tests do
                raise StateError("failed") from Refusal()
        raise NotImplementedError(action)


class AsyncService:
    async def start(self) -> None:
        self.pool = await asyncpg.create_pool(min_size=1, max_size=2)
        self.carts: AsyncState[Cart] = await AsyncState.open(self.pool, "cart", Cart(items=[]))
        self.notes: AsyncState[list[str]] = await AsyncState.open(
            pool=self.pool, kind="cart", initial=[], table="notes"
        )

    async def serve(self, action: str, item: str, headers: dict[str, str]) -> list[str]:
        carts = self.carts
        match action:
            case "get":
                (await carts.get(headers))["items"].append("only in a copy")
                return (await carts.get(headers=headers))["items"]
            case "add":
                return (await carts.update(headers=headers, change=add(item)))["items"]
            case "add-together":
                tasks = [asyncio.create_task(carts.update(headers, add(item))) for _ in range(3)]
                await asyncio.gather(*tasks)
                return tasks[-1].result()["items"]
            case "note":
                return await self.notes.update(headers, lambda lines: lines.append(item))
            case "delete":
                await carts.delete(headers=headers)
                return []
            case "refuse":
                return (await carts.update(headers, refuse))["items"]
            case "overfill":
                return (await carts.update(headers, add("x" * (1 << 20))))["items"]
            case "omit-headers":
                return (await carts.get({}))["items"]
            case "fail":
                raise StateError("failed") from Refusal()
        raise NotImplementedError(action)


def serve_requests(serve: Callable[..., list[str]]) -> None:
    print("{}", flush=True)
    for line in sys.stdin:
        request = json.loads(line)
        response: dict[str, object]
        try:
            response = {"items": serve(**request)}
        except StateError:
            response = {"error": "state"}
        except Refusal:
            response = {"error": "refusal"}
        except ValueError:
            response = {"error": "size"}
        except TypeError:
            response = {"error": "misuse"}
        print(json.dumps(response), flush=True)


async def serve_with_asyncio() -> None:
    service, loop = AsyncService(), asyncio.get_running_loop()
    await service.start()
    await asyncio.to_thread(
        serve_requests,
        lambda **request: asyncio.run_coroutine_threadsafe(service.serve(**request), loop).result(),
    )
    await service.pool.close()


if sys.argv[1] == "threads":
    serve_requests(ThreadService().serve)
else:
    asyncio.run(serve_with_asyncio())
