"""The steps with which State and AsyncState share the work for the agent's calls."""

import threading
from collections.abc import Callable, Generator
from typing import Any, NamedTuple

from ._alarms import AlarmRead
from ._change import Change, Edit
from ._link import Frame
from ._owner import Owner


class Access(NamedTuple):
    """Reads or changes a key, like a request. Its result is the Content afterwards."""

    owner: Owner
    edit: Edit | None = None
    alarm_read: AlarmRead | None = None


class RunJob(NamedTuple):
    """Calls the function of a job. Its result is what that function has returned."""

    function: Callable[[Any], Any]
    fields: tuple[str, Any, Any, str, int]  # key, value, args, token and attempt
    canceled: threading.Event
    # Returns the Change of a function for job.update, and the step that stores it.
    prepare_update: Callable[[Any], tuple[Change, Access]]


# It returns the reply.
Work = Generator[Access | RunJob, Any, Frame]
