"""The second argument of a change, through which it reaches the key's jobs and messages."""

import secrets
from collections.abc import Callable, Collection
from functools import partial
from inspect import CO_VARARGS
from types import FunctionType, MethodType
from typing import Any

from ._args import encode_args
from ._header import RETRY_SEPARATOR, Entry, Header, idempotency_key_of
from ._limits import ENTRIES_BYTES_MAX, FINISHING_BYTES_MAX
from ._names import check_id, check_name, receiver_of
from ._time import Deadline, milliseconds_of_job, now_in_milliseconds
from ._value import encode

TOKEN_RANDOM_BYTES = 10


class Key:
    """The second argument of a change, with which it schedules jobs and sends messages.

    A change gets a Key if it has two required parameters, and may use it only until it returns. The
    effects of the calls are stored in the same write as the value, or not at all. A call that
    raises has no effect.
    """

    __module__ = "berth_state"

    def __init__(self, change: "KeyedChange") -> None:
        self._change = change

    def schedule(
        self, name: str, *, id: str | None = None, at: Deadline = None, args: Any = None
    ) -> None:
        """Adds a job, which runs until one result is stored. name is one of the option jobs.

        id replaces the key's earlier job with that id, even one that is running. If that job has
        failed, and has the same name and args, the new one keeps its token.
        at is Unix seconds, a datetime with a time zone, or None for now.
        args follows the rules of a value, and is up to 64 KiB of JSON.
        """
        # A result would end a chain such as key.schedule("a") or value.clear().
        self.schedule_with_token(name, id=id, at=at, args=args)

    def schedule_with_token(
        self, name: str, *, id: str | None = None, at: Deadline = None, args: Any = None
    ) -> str:
        """Like schedule, but returns the token that the job will get.

        Keep the token in the value to find the job's side effect later.
        """
        job_names = self._job_names_for("schedule", "jobs")
        if not isinstance(name, str) or name not in job_names:
            raise TypeError(f"the option jobs has no job {name!r}: it has {sorted(job_names)}")
        entry: Entry = {"name": name}
        if id is not None:
            check_id(id)
            entry["id"] = id
        return idempotency_key_of(self._add(entry | {"at": milliseconds_of_job(at)}, args))

    def cancel(self, id: str) -> None:
        """Removes the job with an id, if there is one. A running attempt can store nothing more.

        If no job has that id, but one has that name, that job would still run, so cancel raises
        TypeError.
        """
        self._job_names_for("cancel", "jobs")
        check_id(id)
        if id in self._change.header.tokens_by_id:
            self._change.draft().remove(self._change.header.tokens_by_id[id])
        elif self._change.header.has_job_named(id):
            raise TypeError(
                f"cancel({id!r}) would remove nothing, because that is the name of a job, and no "
                "job's id: schedule the job with an id that is no job's name, and pass that id"
            )

    def send(self, kind: str, key: str, name: str, args: Any = None) -> None:
        """Adds a message, which changes its receiver exactly once.

        The messages of one key to one receiver are applied in the order in which they were sent.
        name must be in the receiver's option messages. args is up to 64 KiB of JSON.
        """
        self._job_names_for("send", "messages")
        receiver = receiver_of(kind, key)
        check_name(name)
        now = now_in_milliseconds()
        self._add({"name": name, "at": now, "to": receiver, "stamp": now}, args)

    def delete(self) -> None:
        """Resets the key to the initial value, and cancels its jobs. Its messages still arrive."""
        self._reject_late_call()
        self._change.deleted_text = encode(self._change.value).text
        self._change.draft().remove_jobs()

    def _add(self, entry: Entry, args: object) -> str:
        if self._change.traceparent:
            entry["traceparent"] = self._change.traceparent
        if args is not None:
            entry["args"] = encode_args(args)
        # The token starts with the current epoch. If the agent finds a token with an earlier epoch,
        # it knows that a previous owner may already have begun an attempt.
        token = f"{self._change.epoch}-{secrets.token_hex(TOKEN_RANDOM_BYTES)}"
        # A failed attempt may have had its side effect, so a retry keeps the idempotency key. Its
        # whole token is still new, so that a running attempt of the replaced job can store nothing.
        replaced = self._change.header.find_job(entry["id"]) if "id" in entry else None
        if replaced and _is_retry(entry, replaced):
            token += RETRY_SEPARATOR + idempotency_key_of(replaced["t"])
        self._change.draft().add({"t": token} | entry, self._change.entries_bytes_max)
        return token

    def _job_names_for(self, method: str, option: str) -> Collection[str]:
        self._reject_late_call()
        if self._change.job_names is None:
            raise TypeError(
                f"key.{method} needs a State with the option {option}: pass {option}={{...}}"
            )
        return self._change.job_names

    def _reject_late_call(self) -> None:
        if not self._change.is_running:
            raise TypeError("key works only inside its change, and this call would not be stored")


class KeyedChange:
    """One run of a change that takes a Key. It collects the effects of that Key's calls."""

    def __init__(
        self,
        change: Callable[..., object],
        epoch: int,
        header: Header,
        job_names: Collection[str] | None,
        is_request: bool,
        traceparent: str | None,
    ) -> None:
        """job_names is None for a State without the options jobs and messages."""
        self.epoch = epoch
        self.header = header
        self.job_names = job_names
        self.entries_bytes_max = ENTRIES_BYTES_MAX if is_request else FINISHING_BYTES_MAX
        self.traceparent = traceparent  # for the new entries
        self.value: object = None
        self.deleted_text: str | None = None  # the value as JSON when key.delete was called
        self.is_running = False
        self._change = change
        self._is_draft = False

    def __call__(self, value: object) -> object:
        self.value, self.is_running = value, True
        try:
            return self._change(value, Key(self))
        finally:
            self.value, self.is_running = None, False

    def draft(self) -> Header:
        if not self._is_draft:
            self.header, self._is_draft = self.header.draft(), True
        return self.header

    def has_deleted(self, text: str) -> bool:
        """Reports whether the change has called key.delete. text is the value after the change."""
        if self.deleted_text not in (None, text):
            raise TypeError(
                "the change has modified the value after key.delete(), which would not be stored: "
                "call key.delete() last, or reset the fields instead"
            )
        return self.deleted_text is not None


def takes_key(change: Callable[..., object]) -> bool:
    """Reports whether a change has a second required parameter, and so gets a Key.

    A parameter with a default does not count. Python code often binds a variable in that way, as in
    lambda value, item=item: ...
    """
    return len(_required_parameters(change)) >= 2


def _required_parameters(function: object) -> tuple[str, ...]:
    """Returns the names of the positional parameters that have no default.

    This runs for each update, and inspect.signature would take longer than a small update does.
    """
    if isinstance(function, FunctionType):
        code = function.__code__
        # A decorator's wrapper takes *args, so the function inside decides.
        if code.co_flags & CO_VARARGS and hasattr(function, "__wrapped__"):
            return _required_parameters(function.__wrapped__)
        return code.co_varnames[: code.co_argcount - len(function.__defaults__ or ())]
    if isinstance(function, MethodType):
        return _required_parameters(function.__func__)[1:]
    if isinstance(function, partial):
        unbound = _required_parameters(function.func)[len(function.args) :]
        return tuple(name for name in unbound if name not in function.keywords)
    method = type(function).__call__
    return _required_parameters(method)[1:] if isinstance(method, FunctionType) else ()


def _is_retry(job: Entry, replaced: Entry) -> bool:
    """Reports whether a new job retries the job that it replaces."""
    has_failed = any(replaced.get(field) for field in ("tries", "error"))
    is_same = job["name"] == replaced["name"] and job.get("args") == replaced.get("args")
    return (has_failed or RETRY_SEPARATOR in replaced["t"]) and is_same
