"""Usage: python3 subject.py DRIVER

Reads orders as lines of JSON, starts each immediately, and prints its result when it ends.
"""

import asyncio
import json
import re
import sys
import threading
from typing import Any

from berth_state import AsyncState, State

import actions
import deadlines
import groups
import jobs
import shapes
import variants
from session import Order, Session, Target, awaited, connector, create_pool, then

ACTIONS = actions.ACTIONS | deadlines.ACTIONS | groups.ACTIONS | jobs.ACTIONS | shapes.ACTIONS
VARIANTS = variants.VARIANTS | deadlines.VARIANTS | groups.VARIANTS
VARIANTS |= jobs.VARIANTS | shapes.VARIANTS
DRIVER = sys.argv[1]

sessions: dict[str, Session] = {}
output = threading.Lock()


def report(order: Any, **result: object) -> None:
    with output:
        print(json.dumps({"id": order["id"], **result}), flush=True)


def report_error(order: Any, error: Exception) -> None:
    may_be_stored = getattr(error, "may_be_stored", None)
    has_moved = getattr(error, "has_moved", None)
    text = f"{type(error).__name__}: {error}"
    report(order, error=text, mayBeStored=may_be_stored, hasMoved=has_moved)


def start_action(order: Any) -> Any:
    session = sessions[order["session"]]
    if order["action"] == "reopen":
        return open_state(session)
    action = ACTIONS[order["action"]]
    return action(Order(**vars(session), headers=order["headers"], arg=order["arg"]))


def open_state(session: Session) -> Any:
    opener: Any = AsyncState.open if DRIVER == "asyncpg" else State
    opened = opener(session.pool, session.kind, session.initial, **session.options)
    return then(opened, lambda state: setattr(session, "state", state))


def parse_opening(arg: Any) -> tuple[Session, Target]:
    """The rows name each option as Node.js does."""
    target = Target(DRIVER, arg["port"], arg["user"], arg["table"], arg["kind"], arg["variant"])
    options = {"table": target.table}
    for name, value in arg.get("options", {}).items():
        options[re.sub("([A-Z])", r"_\1", name).lower()] = value
    return Session(None, target.table, target.kind, {"items": []}, options), target


def open_for_threads(order: Any) -> None:
    session, target = parse_opening(order["arg"])
    session.pool = connector(target)
    if session.options.setdefault("lazy", False) is None:
        del session.options["lazy"]
    if target.variant:
        VARIANTS[target.variant](session, target)
    open_state(session)
    sessions[order["session"]] = session


async def open_for_asyncio(order: Any) -> None:
    session, target = parse_opening(order["arg"])
    session.pool = await create_pool(target)
    if target.variant:
        await awaited(VARIANTS[target.variant](session, target))
    await open_state(session)
    sessions[order["session"]] = session


def run_in_thread(order: Any) -> None:
    run = open_for_threads if order["action"] == "open" else start_action
    try:
        report(order, value=run(order))
    except Exception as error:
        report_error(order, error)


async def run_in_task(order: Any) -> None:
    run = open_for_asyncio if order["action"] == "open" else start_action
    try:
        report(order, value=await awaited(run(order)))
    except Exception as error:
        report_error(order, error)


def main() -> None:
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    running = []  # keeps the tasks alive
    for line in sys.stdin:
        order = json.loads(line)
        if DRIVER == "asyncpg":
            running.append(asyncio.run_coroutine_threadsafe(run_in_task(order), loop))
        else:
            threading.Thread(target=run_in_thread, args=(order,), daemon=True).start()


main()
