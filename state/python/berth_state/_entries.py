"""Makes sure that each stored job runs, and that each stored message is sent.

Jobs and messages are the entries of a key's header. The State reports each change of them to the
agent, which starts an entry when it is due. If the key loses its owner, the key's alarm activates
it on another member. So the alarm must cover each stored entry:

1. A write that adds an entry, or makes one earlier, sets the alarm first. See cover.
2. A loaded row may have no alarm, so it gets one. See _repair.
3. Only the State's reply to the alarm postpones the alarm. Until that reply, an alarm that was set
   once also covers each entry with a later time, and no further call is needed. See read.

The cluster has a limited number of alarms, so a key without entries gives its alarm up. See
_give_up.

The steps run under the key's lock, so the agent gets the reports in the order of the writes.
"""

from ._agent import Agent
from ._alarms import AlarmRead, AlarmSteps
from ._header import Entry, Header, without
from ._history import History
from ._link import Frame
from ._log import logger
from ._owner import Owner
from ._table import Copy
from ._time import NEVER, now_in_milliseconds

# The agent sets the alarm for an entry at least this far ahead, as in Go's package jobrow.
RECOVERY_DELAY_MILLISECONDS = 5000


class Entries:
    def __init__(self, agent: Agent, history: History) -> None:
        self._agent = agent
        self._history = history

    def cover(self, owner: Owner, copy: Copy, header: Header) -> AlarmSteps:
        """Sets the alarm for a header that is about to be written, unless it is already covered.

        A crash between the two steps causes only a needless alarm. In the other order, it could
        leave a job that never runs.
        """
        if not header.texts:
            return self._give_up(owner, copy)
        at = header.earliest_changed
        if at == NEVER:
            return copy
        if copy.jobs_alarm_by is None:
            at = header.earliest()
        # An entry whose time has passed counts as due now, because no alarm can be earlier.
        elif max(at, now_in_milliseconds()) >= copy.jobs_alarm_by:
            return copy
        return (yield from self._set_alarm(owner, copy, at))

    def read(self, owner: Owner, copy: Copy, alarm_read: AlarmRead | None) -> AlarmSteps:
        """Runs at the end of each call, and updates what the copy knows about the alarm.

        The reply to an alarm moves it to the earliest entry that the last read has found. Before
        that read, the caller must have settled the copy, so that no earlier write can still add an
        entry.
        """
        if alarm_read:
            self._report_whole(owner, copy.header)
        if alarm_read == "last":
            return copy._replace(jobs_alarm_by=copy.header.earliest())
        if alarm_read == "first" or copy.jobs_alarm_by is not None:
            return copy
        return (yield from self._repair(owner, copy))

    def report_load(self, owner: Owner, header: Header) -> None:
        """Reports all entries of a loaded row, which replace those that the agent knows.

        The load may follow a failed write, which may have added or removed entries nevertheless. So
        even an empty header is reported if the agent may know entries of this key.
        """
        header.take_changed()
        if header.texts or owner.identity in self._agent.mirrored:
            self._report_whole(owner, header)

    def report_write(self, owner: Owner, header: Header) -> None:
        """Reports the entries that a successful write has added, changed or removed."""
        put, removed = [], []
        for token in header.take_changed():
            if entry := header.find(token):
                put.append(_for_report(entry))
            else:
                removed.append(token)
        if put or removed:
            self._report(owner, {"put": put, "removed": removed})

    def _report_whole(self, owner: Owner, header: Header) -> None:
        put = [_for_report(entry) for entry in header.entries()]
        self._report(owner, {"isWhole": True, "put": put})

    def _report(self, owner: Owner, report: Frame) -> None:
        has_message = any(entry.get("to") for entry in report["put"])
        if has_message and (commit := self._history.commit_of(owner)):
            report["commit"] = commit
        self._agent.report(owner, report)

    def _repair(self, owner: Owner, copy: Copy) -> AlarmSteps:
        """Sets the alarm for a loaded row, which may have none after a restore of the cluster."""
        try:
            return (yield from self._set_alarm(owner, copy, copy.header.earliest()))
        except Exception as error:
            message = "cannot set the alarm for the stored jobs and messages of %s: %r"
            logger.warning(message, owner.identity, error)
            return copy  # the caller's own work needs no alarm, and the next call tries again

    def _give_up(self, owner: Owner, copy: Copy) -> Copy:
        """Makes the alarm of a key without entries come within seconds.

        The reply to that alarm ends it, or postpones it to a deadline or a new entry. So nothing
        can be lost. This does not wait, because a cancellation must work without a leader.
        """
        at = copy.header.earliest() if copy.jobs_alarm_by is None else copy.jobs_alarm_by
        now = now_in_milliseconds()
        if at == NEVER or at <= now + RECOVERY_DELAY_MILLISECONDS:
            return copy  # so a job that was due needs no call
        self._agent.hasten_alarm(owner, {"jobsAt": int(now)})
        return copy._replace(jobs_alarm_by=NEVER)

    def _set_alarm(self, owner: Owner, copy: Copy, at: float) -> AlarmSteps:
        if at != NEVER:
            yield from self._agent.set_alarm(owner, {"jobsAt": int(at)})
        return copy._replace(jobs_alarm_by=at)


def _for_report(entry: Entry) -> Entry:
    """Omits a job's args and error. The agent only starts a job, but must deliver a message."""
    return entry if entry.get("to") else without(entry, "args", "error")
