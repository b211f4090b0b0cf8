"""What an application may decide about its jobs: the policy of a name, and the time of a retry.

The agent applies both.
"""

import math
from collections.abc import Callable, Mapping
from datetime import timedelta
from functools import partial
from typing import Any, TypeVar, cast

from ._limits import JOB_TIMEOUT_SECONDS_MAX, POLICY_RUNNING_MAX, RETRY_AFTER_SECONDS_MAX

F = TypeVar("F", bound=Callable[..., Any])

# As the agent gets it: with "timeoutMs" or "hasNoTimeout", with "maxRunning", or with both.
Policy = dict[str, int]


class RetryAfter(Exception):
    """A job, or the change that it returns, raises this to choose the delay before its retry.

    The job keeps its token, and the failure counts in its attempt. A delay of over 24 hours is
    shortened to that. A message cannot choose its delay.
    """

    __module__ = "berth_state"

    def __init__(self, seconds: float | timedelta) -> None:
        delay = _seconds_of(seconds)
        if delay is None:
            raise TypeError(f"invalid delay {seconds!r}: pass seconds or a timedelta")
        self.seconds = min(max(delay, 0), RETRY_AFTER_SECONDS_MAX)
        super().__init__(self.seconds)

    def __str__(self) -> str:
        reason = f": {self.__cause__}" if self.__cause__ else ""
        return f"the job has asked for a retry after {self.seconds:g} s{reason}"


def requested_delay_of(error: BaseException) -> int | None:
    """Returns the milliseconds that a failed attempt has chosen, if any."""
    return math.ceil(error.seconds * 1000) if isinstance(error, RetryAfter) else None


def with_policy(
    function: F, *, timeout: float | timedelta | None = None, max_running: int | None = None
) -> F:
    """Returns a function for the option jobs, as in jobs={"pay": with_policy(pay, timeout=60)}.

    timeout limits each attempt, including the write of its result, in seconds up to 24 hours. The
    attempt is then canceled, can store nothing more, and counts as a failure. With math.inf, an
    attempt may run for any time. By default, an attempt is canceled only if it seems to hang: after
    ten minutes without job.update, and after twice as long each further time.
    max_running is how many jobs with this name each process runs at a time, up to 4,096. The others
    wait, and their timeout has not begun. A canceled attempt that is still running does not count.
    Default: 256.

    The policy is not stored, so it also applies to the jobs that an earlier release has scheduled.
    """
    policy = dict(_policy_of(function))
    if timeout is not None:
        policy.pop("timeoutMs", None)
        policy.pop("hasNoTimeout", None)
        policy |= _policy_for_timeout(timeout)
    if max_running is not None:
        if type(max_running) is not int or not 1 <= max_running <= POLICY_RUNNING_MAX:
            raise TypeError(
                f"invalid max_running {max_running!r}: pass an int from 1 to {POLICY_RUNNING_MAX}"
            )
        policy["maxRunning"] = max_running
    # The wrapper lets one function have two names and two policies.
    wrapped: partial[Any] = partial(function)
    vars(wrapped)["berth_policy"] = policy
    return cast(F, wrapped)


def _policy_for_timeout(timeout: object) -> Policy:
    seconds = _seconds_of(timeout)
    if seconds == math.inf:
        return {"hasNoTimeout": True}
    if seconds is None or not 0 < seconds <= JOB_TIMEOUT_SECONDS_MAX:
        raise TypeError(
            f"invalid timeout {timeout!r}: pass seconds above 0, up to 24 hours, or math.inf"
        )
    return {"timeoutMs": math.ceil(seconds * 1000)}


def policies_of(functions: Mapping[str, Callable[..., Any]]) -> dict[str, Policy]:
    """Returns the policies of the functions that have one, by name."""
    return {name: policy for name, f in functions.items() if (policy := _policy_of(f))}


def _policy_of(function: object) -> Policy:
    # A decorator may have wrapped the result of with_policy. functools.wraps copies the attribute.
    policy: Policy = getattr(function, "__dict__", {}).get("berth_policy", {})
    if not policy and isinstance(function, partial):
        return _policy_of(function.func)
    return policy


def _seconds_of(duration: object) -> float | None:
    if isinstance(duration, timedelta):
        return duration.total_seconds()
    if isinstance(duration, bool) or not isinstance(duration, int | float):
        return None
    return None if isinstance(duration, float) and math.isnan(duration) else duration
