"""Limits how many threads use the database at a time for jobs, messages and deadlines.

Each such thread needs its own connection, and the agent may start hundreds of jobs together.
"""

import os
import threading

from ._error import not_stored
from ._limits import AGENT_CONNECTIONS_MAX, TIMEOUT_SECONDS
from ._locks import Held


class Places:
    def __init__(self) -> None:
        # Each process creates its own semaphore at the first use. One that was created here could
        # precede gevent's patches, and would then block all greenlets. And the child of a fork
        # would inherit places that are taken by threads which it does not have.
        self._by_process: dict[int, threading.Semaphore] = {}

    def hold(self, identity: str) -> Held:
        """Waits for a place. Pass the result to a with statement."""
        pid = os.getpid()
        if pid not in self._by_process:
            # Two threads may get here together, and setdefault gives both the same semaphore.
            self._by_process.setdefault(pid, threading.Semaphore(AGENT_CONNECTIONS_MAX))
        places = self._by_process[pid]
        if not places.acquire(timeout=TIMEOUT_SECONDS):
            raise not_stored(
                f"{identity} has no connection after {TIMEOUT_SECONDS} s: "
                f"all {AGENT_CONNECTIONS_MAX} for jobs, messages and deadlines are busy"
            )
        return Held(places)
