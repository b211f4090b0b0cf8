"""Lets a link open at a moment that is safe under gevent.

gevent replaces sockets, threads and locks with its own, which cannot be mixed with the originals.
With gunicorn's --preload, that happens either in the worker, after the fork has opened its link, or
in the application, before the fork. This module does nothing unless gevent is already imported.
"""

import importlib
import sys
import threading
from collections.abc import Callable


def is_patched() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_module_patched("socket"))


def call_after_fork(function: Callable[[], object]) -> None:
    """Calls a function from a fork's hook: now, or else once gevent has restarted its loop."""
    if is_patched():
        sys.modules["gevent"].spawn(function)
    else:
        function()


def start_daemon(function: Callable[[], object], name: str) -> threading.Thread | None:
    """Runs a function in a native thread, which it returns, or else in a greenlet.

    A greenlet survives a fork. If it were a patched Thread, its end in the child would raise an
    error, because the module threading forgets the parent's threads.
    """
    if is_patched():
        sys.modules["gevent"].spawn(function)
        return None
    thread = threading.Thread(target=function, name=name, daemon=True)
    thread.start()
    return thread


class Patches:
    """Calls one function before gevent applies its patches, and another afterwards."""

    def __init__(self, before: Callable[[], object], after: Callable[[], object]) -> None:
        self._before = before
        self._after = after

    def watch(self) -> None:
        """Is safe to repeat."""
        if "gevent" in sys.modules and not is_patched():
            subscribers = importlib.import_module("gevent.events").subscribers
            if self._on_event not in subscribers:
                subscribers.append(self._on_event)

    def _on_event(self, event: object) -> None:
        events = sys.modules["gevent.events"]
        if isinstance(event, events.GeventWillPatchAllEvent) and not is_patched():
            self._before()
        elif isinstance(event, events.GeventDidPatchAllEvent):
            self._after()
