"""Lets tests use a State or an AsyncState without a database and without an agent.

For example:

    store = memory()
    carts = State(store, "cart", {"items": []})
    client.post("/carts/42", headers=headers_for("cart/42"))
    run_jobs(store)
"""

from urllib.parse import quote

from . import _steps
from ._due import Task, run_due
from ._link import Frame
from ._memory import TEST_EPOCH, Memory

__all__ = ["headers_for", "memory", "run_jobs", "run_jobs_async"]


def memory() -> Memory:
    """Returns an empty store, to pass in place of the pool or the function that connects.

    It takes only the headers of headers_for, so that it cannot reach production unnoticed.
    """
    return Memory()


def headers_for(identity: str) -> dict[str, str]:
    """Returns the headers of a request for a key, such as "cart/42"."""
    kind, _, key = identity.partition("/") if isinstance(identity, str) else ("", "", "")
    if not kind or not key:
        raise TypeError('invalid identity: pass a kind and a key, such as "cart/42"')
    return {"berth-identity": f"{kind}/{quote(key, safe='')}", "berth-epoch": str(TEST_EPOCH)}


def run_jobs(store: Memory) -> None:
    """Runs the jobs and delivers the messages of a store's States, until nothing is due.

    Without this call, none runs. time.time decides what is due, so a fake clock works.
    It raises the first error of a job or a message, which the next call attempts again.
    """

    def perform(task: Task) -> Frame:
        if task.state._kind.is_async:
            raise TypeError("the store has an AsyncState: write await run_jobs_async(store)")
        reply: Frame = task.state._work(task.work)
        return reply

    _steps.run(run_due(store), perform)


async def run_jobs_async(store: Memory) -> None:
    """Is run_jobs for a store that has an AsyncState."""

    async def perform(task: Task) -> Frame:
        result = task.state._work(task.work)
        reply: Frame = await result if task.state._kind.is_async else result
        return reply

    await _steps.run_async(run_due(store), perform)
