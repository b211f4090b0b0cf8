"""The ledger service in Python. ledger_test.go describes it.

Its kind is "threads" or "asyncio". Do not change it to suit a later version.
"""

import asyncio
import json
import os
import sys
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import TypedDict

import asyncpg
import psycopg2
from berth_state import AsyncJob, AsyncState, Job, Key, Message, State

KIND, PORT = sys.argv[1:]
IS_FAULTY = os.environ.get("LEDGER") == "faulty"


class Ledger(TypedDict):
    lines: list[str]
    steps: list[int]
    attempt: int


class Order(TypedDict):
    line: str
    to: str
    at: int


Change = Callable[[Ledger, Key], None]


def apply(order: Order, ledger: Ledger, key: Key) -> None:
    ledger["lines"].append(order["line"])
    if order["to"]:
        key.send(KIND, order["to"], "append", order["line"])


def check_line(line: str) -> None:
    if IS_FAULTY and line.startswith("hard"):
        raise RuntimeError("the line is too hard")


def delay_of(job: Job[Ledger] | AsyncJob[Ledger]) -> float:
    is_endless = IS_FAULTY and job.args["line"] == "hard, endless job" and job.attempt > 1
    return 3600 if is_endless else 0


def run_order(job: Job[Ledger] | AsyncJob[Ledger]) -> Change:
    check_line(job.args["line"])

    def result(ledger: Ledger, key: Key) -> None:
        ledger["attempt"] = max(ledger["attempt"], job.attempt)
        apply(job.args, ledger, key)

    return result


def run_order_in_thread(job: Job[Ledger]) -> Change:
    time.sleep(delay_of(job))
    return run_order(job)


async def run_order_async(job: AsyncJob[Ledger]) -> Change:
    await asyncio.sleep(delay_of(job))
    return run_order(job)


def receive_line(ledger: Ledger, key: Key, message: Message) -> None:
    check_line(message.args)
    ledger["lines"].append(message.args)


def step(number: int) -> Callable[[Ledger], None]:
    return lambda ledger: ledger["steps"].append(number)


INITIAL = Ledger(lines=[], steps=[], attempt=0)
STEPS = [step(1)] if IS_FAULTY else [step(1), step(2)]
MESSAGES = {"append": receive_line}


def serve(update: Callable[[dict[str, str], Change], Ledger]) -> None:
    # Its response to a GET, status 501, passes the agent's health check.
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            order: Order = json.loads(self.rfile.read(int(self.headers["Content-Length"])))

            def change(ledger: Ledger, key: Key) -> None:
                if order["at"]:
                    key.schedule("order", id=order["line"], at=order["at"] / 1000, args=order)
                else:
                    apply(order, ledger, key)

            value = update({name.lower(): text for name, text in self.headers.items()}, change)
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps(value).encode())

    ThreadingHTTPServer(("127.0.0.1", int(PORT)), Handler).serve_forever()


def connect() -> object:
    return psycopg2.connect("")


def serve_with_threads() -> None:
    jobs = {"order": run_order_in_thread}
    serve(State(connect, KIND, INITIAL, migrate=STEPS, jobs=jobs, messages=MESSAGES).update)


async def serve_with_asyncio() -> None:
    pool, loop = await asyncpg.create_pool(min_size=1, max_size=4), asyncio.get_running_loop()
    ledgers = await AsyncState.open(
        pool, KIND, INITIAL, migrate=STEPS, jobs={"order": run_order_async}, messages=MESSAGES
    )

    async def update(headers: dict[str, str], change: Change) -> Ledger:
        return await ledgers.update(headers, change)

    def update_from_thread(headers: dict[str, str], change: Change) -> Ledger:
        return asyncio.run_coroutine_threadsafe(update(headers, change), loop).result()

    await asyncio.to_thread(serve, update_from_thread)


if KIND == "threads":
    serve_with_threads()
else:
    asyncio.run(serve_with_asyncio())
