"""What both Python services with accounts share. accounts.js is the same service."""

import os
import time
from collections.abc import Callable
from typing import Any

IS_ROLLED_BACK = bool(os.environ.get("ROLLED_BACK"))

Change = Callable[[Any, Any], None]


def send(account: Any, key: Any, to: str, id: str) -> None:
    account["log"].append(f"sent {id} {to}")
    key.send("account", to, "credit", id)


def credit(account: Any, _: Any, message: Any) -> None:
    account["log"].append(f"received {message.args} {message.sender.key}")


def options_with(work: Callable[[Any], Any]) -> dict[str, Any]:
    if IS_ROLLED_BACK:
        return {"jobs": {}}
    return {"jobs": {"work": work}, "messages": {"credit": credit}}


def result_of(order: Any) -> Change:
    def finish(account: Any, key: Any) -> None:
        account["log"].append(f"done {order['id']} python")
        send(account, key, order["to"], f"{order['id']}-result")

    return finish


def change_of(order: Any) -> Change:
    def apply(account: Any, key: Any) -> None:
        id = order["id"]
        if order["cancels"]:
            account["log"].append(f"canceled {id}")
            key.cancel(id)
            return
        send(account, key, order["to"], id)
        if not IS_ROLLED_BACK:
            account["log"].append(f"scheduled {id}")
            key.schedule("work", id=id, at=time.time() + order["delayMs"] / 1000, args=order)

    return apply
