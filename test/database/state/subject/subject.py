"""Usage: python3 subject.py DRIVER

Reads orders as lines of JSON, starts each immediately, and prints its result when it ends.
"""

import asyncio
import importlib
import inspect
import json
import sys
import threading
from collections.abc import Callable
from functools import partial
from typing import Any

import asyncpg
from berth_state import AsyncState, State

from actions import ACTIONS, Order, kept

sessions: dict[str, dict[str, Any]] = {}
output = threading.Lock()


def report(order: Any, **result: object) -> None:
    with output:
        print(json.dumps({"id": order["id"], **result}), flush=True)


def report_error(order: Any, error: Exception) -> None:
    report(order, error=f"{type(error).__name__}: {error}")


def start_action(order: Any) -> Any:
    session = sessions[order["session"]]
    return ACTIONS[order["action"]](Order(**session, headers=order["headers"], arg=order["arg"]))


def connector(name: str, port: int, user: str, variant: str) -> Callable[[], Any]:
    """Each driver's connections begin without autocommit."""
    driver: Any = importlib.import_module(name)
    settings: dict[str, Any] = {"host": "127.0.0.1", "port": port, "user": user}
    if name != "pymysql":
        settings.update(dbname="postgres", sslmode="disable", gssencmode="disable")
    elif variant == "unusual-settings":
        settings.update(database="test", charset="latin1", cursorclass=driver.cursors.DictCursor)
    else:
        settings.update(database="test")

    def connect() -> Any:
        connection = driver.connect(**settings)
        if variant == "unusual-settings":
            connection.cursor().execute("SELECT 1")  # begins a transaction
        if variant == "kept-connection":
            kept[connect] = connection  # as Django's connection.connect() does
        return connection

    return connect


def open_for_threads(driver: str, session: str, table: str, **target: Any) -> None:
    connect = connector(driver, **target)
    state = State[Any](connect, "cart", {"items": []}, table=table)
    sessions[session] = {"pool": connect, "state": state, "table": table}


async def open_for_asyncio(session: str, table: str, port: int, user: str, variant: str) -> None:
    pool = await asyncpg.create_pool(
        f"postgres://{user}@127.0.0.1:{port}/postgres?sslmode=disable",
        min_size=0,
        max_size=1 if variant == "one-connection" else 10,
        setup=(lambda db: db.execute("BEGIN")) if variant == "no-autocommit" else None,
    )
    state = await AsyncState[Any].open(pool, "cart", {"items": []}, table=table)
    sessions[session] = {"pool": pool, "state": state, "table": table}


def run_in_thread(driver: str, order: Any) -> None:
    try:
        if order["action"] == "open":
            open_for_threads(driver, order["session"], **order["arg"])
            report(order)
        else:
            report(order, value=start_action(order))
    except Exception as error:
        report_error(order, error)


async def run_in_task(order: Any) -> None:
    try:
        if order["action"] == "open":
            await open_for_asyncio(order["session"], **order["arg"])
            report(order)
        else:
            result = start_action(order)
            report(order, value=await result if inspect.isawaitable(result) else result)
    except Exception as error:
        report_error(order, error)


def main(driver: str) -> None:
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    running = []  # keeps the tasks alive
    for line in sys.stdin:
        order = json.loads(line)
        if driver == "asyncpg":
            running.append(asyncio.run_coroutine_threadsafe(run_in_task(order), loop))
        else:
            threading.Thread(target=partial(run_in_thread, driver, order), daemon=True).start()


main(sys.argv[1])
