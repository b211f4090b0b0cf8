"""Checks that a usual mistake in a job does not lose its result. It prints only a failure."""

from collections.abc import Callable

from berth_state import Job, State
from berth_state.testing import headers_for, memory, run_jobs


def work(job: Job[list[str]]) -> Callable[[list[str]], None] | None:
    if job.canceled:  # instead of is_set
        return None
    return lambda lines: lines.append("done")


store = memory()
headers = headers_for("chat/1")
chats = State[list[str]](store, "chat", [], jobs={"work": work})
chats.update(headers, lambda _, key: key.schedule("work"))
run_jobs(store)
assert chats.get(headers) == ["done"]
