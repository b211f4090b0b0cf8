"""The types of the arguments that the user's functions for jobs and messages get."""

import threading
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any, Generic, NamedTuple, TypeVar, overload

from ._args import decode_args
from ._key import Key

T = TypeVar("T")

# A change modifies the value in place. If it has two required parameters, it also gets the Key.
ChangeFunction = Callable[[T], None] | Callable[[T, Key], None]


class Canceled(threading.Event):
    """An Event that is true only once it is set.

    A plain Event is always true, so `if job.canceled: return` would end each job without its work.
    """

    def __bool__(self) -> bool:
        return self.is_set()


@dataclass(frozen=True)
class _JobFields(Generic[T]):
    key: str
    value: T  # a copy of the key's value at the start of this attempt
    args: Any
    token: str  # the same in each attempt, so it can be the idempotency key of a side effect
    attempt: int  # from 1; only the job's own failures raise it, and not a move or an outage
    _update: Callable[[Any], Any] = field(repr=False)
    # The span of this attempt, as the header of W3C Trace Context, if the job is part of a sampled
    # trace. Pass it to the job's own calls.
    traceparent: str | None = field(default=None, kw_only=True)


@dataclass(frozen=True)
class Job(_JobFields[T]):
    """One attempt of a job of a State. Each attempt runs in a thread of its own."""

    # Set once the job is canceled, replaced or deleted, its key must move, or it has timed out.
    canceled: threading.Event = field(repr=False)

    @overload
    def update(self, change: Callable[[T], None]) -> T: ...
    @overload
    def update(self, change: Callable[[T, Key], None]) -> T: ...
    def update(self, change: ChangeFunction[T]) -> T:
        """Stores progress like State.update. It raises StateError once the job is canceled."""
        value: T = self._update(change)
        return value


@dataclass(frozen=True)
class AsyncJob(_JobFields[T]):
    """One attempt of a job of an AsyncState.

    The attempt's task is canceled once the job is canceled, replaced or deleted, its key must move,
    or it has timed out.
    """

    @overload
    def update(self, change: Callable[[T], None]) -> Coroutine[Any, Any, T]: ...
    @overload
    def update(self, change: Callable[[T, Key], None]) -> Coroutine[Any, Any, T]: ...
    def update(self, change: ChangeFunction[T]) -> Coroutine[Any, Any, T]:
        """Stores progress like AsyncState.update. It raises StateError once the job is canceled."""
        value: Coroutine[Any, Any, T] = self._update(change)
        return value


class Sender(NamedTuple):
    kind: str
    key: str


@dataclass(frozen=True)
class Message:
    """The third argument of a function of the option messages."""

    args: Any
    sender: Sender


class _UndecodableMessage(Message):
    """Fails only a handler that reads args. So a handler that does nothing drops any message."""

    _reason: str

    def __init__(self, reason: str, sender: Sender) -> None:
        vars(self).update(_reason=reason, sender=sender)  # the class is frozen

    @property
    def args(self) -> Any:
        raise ValueError(self._reason)


def message_of(args_text: str | None, sender: Sender) -> Message:
    try:
        return Message(decode_args(args_text), sender)
    except ValueError as error:
        return _UndecodableMessage(str(error), sender)


JobFunction = Callable[[Job[T]], ChangeFunction[T] | None]
AsyncJobFunction = Callable[[AsyncJob[T]], Awaitable[ChangeFunction[T] | None]]
MessageFunction = Callable[[T, Key, Message], None]
