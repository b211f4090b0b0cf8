"""Checks the time of a deadline or a job, and converts it between seconds and milliseconds."""

import math
import time
from datetime import datetime

# Unix seconds, a datetime with a time zone, or None.
Deadline = float | datetime | None

NEVER = math.inf

# The agent accepts only times in this range. That catches two common mistakes: a duration such as
# 60 is too early, and a time in milliseconds is too far ahead.
EARLIEST_SECONDS = 946_684_800  # the year 2000
AHEAD_SECONDS_MAX = 99 * 365 * 86_400

_FORMS = "seconds such as time.time() + 60, a datetime with a time zone, or None"


def seconds_of_deadline(deadline: object) -> float:
    if deadline is None or deadline == NEVER:
        return NEVER
    seconds = _seconds_of(deadline)
    if seconds is None:
        raise TypeError(f"invalid deadline {deadline!r}: return {_FORMS}")
    return seconds


def milliseconds_of_job(at: object) -> int:
    if at is None:
        return now_in_milliseconds()
    seconds = _seconds_of(at)
    if seconds is None:
        raise TypeError(f"invalid at {at!r}: pass {_FORMS}")
    return milliseconds_of(seconds)


def milliseconds_of(seconds: float) -> int:
    """Rounds up, because an alarm that came before its deadline would find nothing due."""
    return math.ceil(seconds * 1000)


def now_in_milliseconds() -> int:
    """Rounds down, so that a job with this time is due immediately."""
    return int(time.time() * 1000)


def _seconds_of(deadline: object) -> float | None:
    seconds = deadline
    # A datetime without a time zone is invalid, because members in different zones would disagree.
    if isinstance(deadline, datetime) and deadline.utcoffset() is not None:
        seconds = deadline.timestamp()
    latest = time.time() + AHEAD_SECONDS_MAX
    if isinstance(seconds, int | float) and EARLIEST_SECONDS <= seconds <= latest:
        return seconds
    return None
