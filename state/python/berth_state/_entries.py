"""Keeps the agent informed of a key's jobs and messages, so that each stored one runs.

The agent starts what a report lists. The key's alarm matters only if it loses its owner:

1. A write that adds an entry, or makes one earlier, sets the alarm first.   cover
2. A loaded row gets an alarm, in case it has none.                          repair
3. Only the reply to the alarm postpones it. So one call of the agent        read
   covers all entries that are no earlier, until that reply.

The steps run under the key's lock, so the reports have the order of the writes.
"""

from ._agent import Agent
from ._alarms import AlarmRead, AlarmSteps
from ._header import Entry, Header, without
from ._log import logger
from ._owner import Owner
from ._table import Copy
from ._time import NEVER, now_in_milliseconds


class Entries:
    def __init__(self, agent: Agent) -> None:
        self._agent = agent

    def cover(self, owner: Owner, copy: Copy, header: Header) -> AlarmSteps:
        """Precedes the write of a header. A crash in between causes only a needless alarm."""
        at = header.earliest_changed
        if at == NEVER:
            return copy
        if copy.jobs_alarm_by is None:
            at = header.earliest()
        elif max(at, now_in_milliseconds()) >= copy.jobs_alarm_by:  # no alarm can be in the past
            return copy
        return (yield from self._set_alarm(owner, copy, at))

    def read(self, owner: Owner, copy: Copy, alarm_read: AlarmRead | None) -> AlarmSteps:
        """Ends each call. For the last read of an alarm, the copy is one that has been written."""
        if alarm_read:
            self._report_whole(owner, copy.header)
        if alarm_read == "last":
            return copy._replace(jobs_alarm_by=copy.header.earliest())
        if alarm_read == "first" or copy.jobs_alarm_by is not None:
            return copy
        return (yield from self._repair(owner, copy))

    def report_load(self, owner: Owner, header: Header) -> None:
        """A write that has failed may have added or removed entries nevertheless."""
        header.take_changed()
        if header.texts or owner.identity in self._agent.mirrored:
            self._report_whole(owner, header)

    def report_write(self, owner: Owner, header: Header) -> None:
        put, removed = [], []
        for token in header.take_changed():
            if entry := header.find(token):
                put.append(_for_report(entry))
            else:
                removed.append(token)
        if put or removed:
            self._agent.report(owner, {"put": put, "removed": removed})

    def _report_whole(self, owner: Owner, header: Header) -> None:
        put = [_for_report(entry) for entry in header.entries()]
        self._agent.report(owner, {"isWhole": True, "put": put})

    def _repair(self, owner: Owner, copy: Copy) -> AlarmSteps:
        """A row may lack its alarm after a restore."""
        try:
            return (yield from self._set_alarm(owner, copy, copy.header.earliest()))
        except Exception as error:
            message = "cannot set the alarm for the stored jobs and messages of %s: %r"
            logger.warning(message, owner.identity, error)
            return copy  # this call needs no alarm, and the next tries again

    def _set_alarm(self, owner: Owner, copy: Copy, at: float) -> AlarmSteps:
        if at != NEVER:
            yield from self._agent.set_alarm(owner, {"jobsAt": int(at)})
        return copy._replace(jobs_alarm_by=at)


def _for_report(entry: Entry) -> Entry:
    """The agent needs args only to deliver a message."""
    return entry if entry.get("to") else without(entry, "args", "error")
