"""Maps each call of the agent to its Work, which State and AsyncState both run.

The call "table" and the callback on_deadline differ between the two classes, so each class handles
those itself.
"""

from typing import Any

from ._alarms import AlarmRead
from ._attempt import Attempt
from ._change import Content
from ._delivery import Delivery
from ._kind import Kind
from ._link import Frame, Request
from ._owner import Owner
from ._work import Access, Work


def work_for(kind: Kind[Any], request: Request) -> Work:
    frame, op = request.frame, request.frame["op"]
    if op == "visit":
        return visit(kind, kind.agent.owner_in(request))
    if kind.handlers is None or op not in ("deadline", "run", "amend", "receive"):
        raise TypeError(f"this State has no call {op}")
    if op == "run":
        return Attempt(kind, request).run()

    owner = kind.agent.owner_in(request)
    if op == "amend":
        return amend(owner, frame["amendments"], kind.own.id)
    if op == "receive":
        return Delivery(kind, owner, frame["delivery"]).run()
    # For "deadline", the read reports all stored jobs, and the agent starts those that are due.
    return _read_times(kind, owner, "last")


def visit(kind: Kind[Any], owner: Owner) -> Work:
    """Loads a key for a sweep, which also runs and stores the missing steps of migrate."""
    return _read_times(kind, owner, "visit")


def amend(owner: Owner, amendments: list[Frame], table_id: str = "") -> Work:
    """Stores the agent's changes to jobs and messages, such as the record of a failed attempt."""

    def edit(content: Content) -> Content:
        header = content.header.draft()
        for amendment in amendments:
            header.amend(amendment)
            if (cause := amendment.get("cause")) and cause["table"] == table_id:
                header.causes += (cause,)
        return content._replace(header=header)

    yield Access(owner, edit)
    return {}


def _read_times(kind: Kind[Any], owner: Owner, alarm_read: AlarmRead) -> Work:
    return kind.times_of((yield Access(owner, None, alarm_read)))
