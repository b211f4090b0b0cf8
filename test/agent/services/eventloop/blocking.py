"""Each request blocks the event loop for 1 ms, and gets its connection's port as the response."""

import time
from collections.abc import Awaitable, Callable
from typing import Any

Message = dict[str, Any]


async def app(scope: Message, _receive: object, send: Callable[[Message], Awaitable[None]]) -> None:
    time.sleep(0.001)  # noqa: ASYNC251
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": str(scope["client"][1]).encode()})
