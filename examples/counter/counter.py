"""A counter service for berth agent. It keeps its counters in memory, and writes them through."""

import argparse
import asyncio
from dataclasses import dataclass, field

from aiohttp import web

from store import StaleEpochError, Store


@dataclass
class Counter:
    """A counter that this process owns."""

    epoch: str
    value: int | None  # None after a failed write, until it is loaded again
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class Service:
    """The request handlers and the hooks."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._counters: dict[str, Counter] = {}

    async def activate(self, request: web.Request) -> web.Response:
        """Claim and load a counter. The agent calls this before the key's first request."""
        hook = await request.json()
        key, epoch = hook["key"], hook["epoch"]
        try:
            self._counters[key] = Counter(epoch, await self._store.claim(key, epoch))
        except StaleEpochError:
            raise web.HTTPConflict(text="the counter has had a newer owner") from None
        return web.Response(status=204)

    async def deactivate(self, request: web.Request) -> web.Response:
        """Drop a counter, and wait for its last write. Every increment is already stored."""
        hook = await request.json()
        if counter := self._counters.pop(hook["key"], None):
            async with counter.lock:
                pass
        return web.Response(status=204)

    async def read(self, request: web.Request) -> web.Response:
        """Return a counter's value from memory."""
        counter = self._find(request)
        async with counter.lock:
            return web.json_response(await self._load(request.match_info["key"], counter))

    async def increment(self, request: web.Request) -> web.Response:
        """Add one, and acknowledge it only when it is stored."""
        key, counter = request.match_info["key"], self._find(request)
        async with counter.lock:
            value = await self._load(key, counter) + 1
            counter.value = None  # any error leaves no copy, because the write may be stored
            try:
                await self._store.save(key, counter.epoch, value)
            except StaleEpochError:
                raise web.HTTPServiceUnavailable(text="the counter has a newer owner") from None
            counter.value = value
            return web.json_response(value)

    async def _load(self, key: str, counter: Counter) -> int:
        if counter.value is None:
            counter.value = await self._store.claim(key, counter.epoch)
        return counter.value

    def _find(self, request: web.Request) -> Counter:
        counter = self._counters.get(request.match_info["key"])
        if counter is None or counter.epoch != request.headers.get("Berth-Epoch"):
            raise web.HTTPServiceUnavailable(text="this process does not own the counter")
        return counter


def main() -> None:
    """Serve on a loopback port, which only the agent uses."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--port", type=int, required=True)
    parser.add_argument("--redis", required=True, help="redis://HOST:PORT or unix://PATH")
    args = parser.parse_args()

    service = Service(Store(args.redis))
    app = web.Application()
    app.add_routes(
        [
            web.post("/berth/activate", service.activate),
            web.post("/berth/deactivate", service.deactivate),
            web.get("/counters/{key}", service.read),
            web.post("/counters/{key}", service.increment),
        ]
    )
    web.run_app(app, host="127.0.0.1", port=args.port)


if __name__ == "__main__":
    main()
