"""Limits the threads that use the database for the agent, because each needs a connection."""

import os
import threading

from ._error import not_stored
from ._limits import AGENT_CONNECTIONS_MAX, TIMEOUT_SECONDS
from ._locks import Held


class Places:
    def __init__(self) -> None:
        # Each process makes its own at the first use. An earlier semaphore could precede gevent's
        # patches, or a fork, after which no thread would free the places that were taken.
        self._by_process: dict[int, threading.Semaphore] = {}

    def hold(self, identity: str) -> Held:
        """Waits for a place. Pass the result to a with statement."""
        pid = os.getpid()
        if pid not in self._by_process:
            # Two threads may get here at once.
            self._by_process.setdefault(pid, threading.Semaphore(AGENT_CONNECTIONS_MAX))
        places = self._by_process[pid]
        if not places.acquire(timeout=TIMEOUT_SECONDS):
            raise not_stored(
                f"{identity} has no connection after {TIMEOUT_SECONDS} s: "
                f"all {AGENT_CONNECTIONS_MAX} for jobs, messages and deadlines are busy"
            )
        return Held(places)
