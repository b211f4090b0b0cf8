"""What a State needs from the agent that has started its process.

A copy in memory is current only while two things hold:

1. No other process of the service writes the row. The agent lets only one serve.   take_right
2. The key has not moved. The agent says when an epoch ends.                        has_ended

Creating a State takes nothing, so any process may import its module, or fork afterwards. Its first
call asks for the right to serve.
"""

import os
import threading
import weakref
from collections.abc import Callable, Generator
from contextlib import suppress
from typing import NamedTuple

from . import _gevent
from ._copies import Copies
from ._error import StateError, not_stored, reason_of
from ._link import Frame, Link, Request
from ._memory import TEST_EPOCH
from ._own_table import OwnTable
from ._owner import Owner
from ._steps import Result


class Ask(NamedTuple):
    """A step that calls the agent."""

    link: Link
    frame: Frame


def find_agent() -> str | None:
    """Returns the address of the agent's link, or None if no agent has started this process."""
    url = os.environ.get("BERTH_LINK_URL")
    if not url and os.environ.get("BERTH_AGENT_RUN"):
        raise TypeError(
            "this berth-state needs a newer berth agent, which sets BERTH_LINK_URL: "
            "upgrade the agent before the library"
        )
    return url or None


class Agent:
    # Set by open.
    _hello: Frame
    _listen: Callable[[Link], object]
    _handle: "weakref.WeakMethod[Callable[[Request], None]]"

    def __init__(self, url: str | None, kind: str, copies: Copies, own: OwnTable) -> None:
        """url is None in a test or a script, which has no agent."""
        self.exists = url is not None
        self.mirrored: set[str] = set()  # the keys of which the agent may have jobs or messages
        self._url = url
        self._kind = kind
        self._copies = copies
        self._own = own
        self._guard = threading.Lock()
        self._link: Link | None = None
        self._awaits_patches = False  # the link was closed for gevent

    def open(
        self, state: Frame, listen: Callable[[Link], object], handle: Callable[[Request], None]
    ) -> None:
        """Tells the agent of the State, so that a deadline needs no request first.

        listen makes a new link receive. handle is the State's method for the agent's calls.
        """
        self._hello = state | {"kind": self._kind}
        self._listen = listen
        # A State that the application drops still frees its connections.
        self._handle = weakref.WeakMethod(handle, lambda _: self.close())
        if self._url:
            _agents.add(self)
            self._offer()

    def close(self) -> None:
        if self._link:
            self._link.close()

    @property
    def link(self) -> Link | None:
        """The last link, which may have closed."""
        return self._link

    def lacks_right(self, is_for_agent: bool) -> bool:
        """is_for_agent indicates a call that the agent has caused, and no request."""
        if not self._url:
            return False
        link = self._link
        right = link.right if link and link.is_open else "none"
        return right == "none" if is_for_agent else right != "own"

    def take_right(self, is_for_agent: bool) -> Generator[Ask, Result, None]:
        link = self._connect()
        call = {"op": "serve", "tableId": self._own.id, "forRequest": not is_for_agent}
        reply = yield from _ask(link, call, f"cannot serve the kind {self._kind}")
        link.ended_before_right = int(reply.get("epoch", 0))
        if link.right == "none":
            self._copies.clear()  # another process may have served since the previous link
        if link.right != "own":
            link.right = "lent" if is_for_agent else "own"

    def has_ended(self, owner: Owner) -> Generator[Ask, Result, bool]:
        """A new key has a higher epoch than all that have ended, so its load needs no call."""
        link = self._link
        if link is None or owner.epoch > max(link.ended_before_right, link.ended_since):
            return False
        call = {"op": "check", **owner.fields()}
        reply = yield from _ask(link, call, f"cannot check the epoch of {owner.identity}")
        return bool(reply.get("hasEnded"))

    def set_alarm(self, owner: Owner, time: Frame) -> Generator[Ask, Result, None]:
        """Sets an alarm, unless the key has an earlier one. time has "at" or "jobsAt"."""
        if not self._url and owner.epoch == TEST_EPOCH:
            return  # the test calls State.alarm or run_jobs in the agent's place
        call = {"op": "alarm", **time, **owner.fields()}
        yield from _ask(self._connect(), call, f"cannot set the alarm of {owner.identity}")

    def hasten_alarm(self, owner: Owner, time: Frame) -> None:
        """Is like set_alarm, but does not wait. After a failure, the alarm stays as it is."""
        if self._link and self._link.is_open:
            self._link.call({"op": "alarm", **time, **owner.fields()}, lambda _: None)

    def release(self, owner: Owner) -> Generator[Ask, Result, bool]:
        """Stops a key at once, and reports whether the agent has understood that."""
        reply = (yield Ask(self._connect(), {"op": "release", **owner.fields()})).reply or {}
        return not reply.get("error")

    def release_soon(self, owner: Owner) -> None:
        """Is like release, but does not wait."""
        if self._link and self._link.is_open:
            self._link.call({"op": "release", **owner.fields()}, lambda _: None)

    def report(self, owner: Owner, report: Frame) -> None:
        """Says which jobs and messages are stored. If that is lost, the alarm has it repeated."""
        if self._link is None:
            return
        if report["put"]:
            self.mirrored.add(owner.identity)
        elif report.get("isWhole"):
            self.mirrored.discard(owner.identity)
        self._link.tell({"op": "stored", **owner.fields(), "report": report})

    def report_update(self, owner: Owner, token: str) -> None:
        """Says that a running job has stored an update, and so does not hang."""
        if self._link:
            self._link.tell({"op": "stored", **owner.fields(), "report": {"updated": token}})

    def sweep(self, keys: list[str]) -> Generator[Ask, Result, Frame]:
        """Has the owner of each key load it."""
        call = {"op": "sweep", "tableId": self._own.id, "keys": keys}
        return (yield from _ask(self._connect(), call, f"cannot sweep the kind {self._kind}"))

    def owner_in(self, request: Request) -> Owner:
        return Owner(f"{self._kind}/{request.frame['key']}", int(request.frame["epoch"]))

    def after_fork(self) -> None:
        """A child of a process that has not served may be the worker, as with gunicorn."""
        inherited, self._link, self._guard = self._link, None, threading.Lock()
        if inherited is None:
            return
        may_be_worker = not inherited.is_closed and inherited.right != "own"
        inherited.close()  # or the link would outlast the parent
        if may_be_worker and self._hello["hasThreads"]:  # an event loop stays in the parent
            _gevent.call_after_fork(self._offer)

    def before_patches(self) -> None:
        """A link with a native thread could not wake the callers that wait on gevent's locks."""
        link = self._link
        if link and link.is_open and link.reader:
            self._awaits_patches = True
            link.close()
            link.reader.join()  # after the patches, the end of a native thread raises an error

    def after_patches(self) -> None:
        if self._awaits_patches:
            self._awaits_patches = False
            self._offer()

    def _offer(self) -> None:
        _patches.watch()
        with suppress(StateError):  # the first call tries again, and reports a failure
            self._connect()

    def _connect(self) -> Link:
        """Returns the link, which is a new one if the last has closed."""
        if not self._url:
            raise TypeError(
                "a job, a message, a deadline or a sweep needs berth agent, "
                "which has not started this process: call the State in your service"
            )
        last = self._link
        if last and last.is_open:
            return last
        # The lock could precede gevent's patches, so nothing may wait under it.
        try:
            link = Link(self._url, self._hello | {"tableId": self._own.id}, self._on_call)
        except OSError as error:
            raise not_stored(f"cannot reach the agent: {reason_of(error)}") from error
        with self._guard:
            is_first = self._link is last
            if is_first:
                self._link = link
        if not is_first:
            link.close()
            return self._connect()
        self._listen(link)
        return link

    def _on_call(self, link: Link, request: Request) -> None:
        if request.frame["op"] == "ended":
            identity, epoch = self.owner_in(request)
            link.ended_since = max(link.ended_since, epoch)
            self._copies.end(identity)
            self.mirrored.discard(identity)
            request.reply({})
        elif handle := self._handle():
            handle(request)


def _ask(link: Link, call: Frame, failure: str) -> Generator[Ask, Result, Frame]:
    reply = (yield Ask(link, call)).reply or {}
    if error := reply.get("error"):
        raise not_stored(f"{failure}: {error}")
    return reply


def _for_each_agent(method: Callable[[Agent], None]) -> Callable[[], None]:
    def call() -> None:
        for agent in list(_agents):
            method(agent)

    return call


_agents: weakref.WeakSet[Agent] = weakref.WeakSet()
_patches = _gevent.Patches(
    _for_each_agent(Agent.before_patches), _for_each_agent(Agent.after_patches)
)
if hasattr(os, "register_at_fork"):  # Windows has no fork
    os.register_at_fork(after_in_child=_for_each_agent(Agent.after_fork))
