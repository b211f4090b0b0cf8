"""A stream of an order's updates."""

import json
from collections.abc import AsyncIterator
from contextlib import aclosing

from berth_state import AsyncState, StateError
from fastapi import Request
from fastapi.responses import StreamingResponse

from order import Order, summary_of


async def stream_order(request: Request) -> StreamingResponse:
    """Sends the order as a server-sent event, now and after each update."""
    orders: AsyncState[Order] = request.app.state.orders
    await orders.get(request.headers)  # a failed load must raise before the response begins

    async def events() -> AsyncIterator[str]:
        try:
            async with aclosing(orders.watch(request.headers)) as updates:
                async for order in updates:
                    data = json.dumps(summary_of(order), separators=(",", ":"))
                    yield f"data: {data}\n\n"
        except StateError as error:
            if not error.has_moved:  # after a move, the client must reconnect
                raise

    return StreamingResponse(events(), media_type="text/event-stream")
