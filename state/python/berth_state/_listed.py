"""The types of the items that the method list yields."""

from typing import Generic, NamedTuple, TypeVar

from ._header import Header

T = TypeVar("T")


class ListedJob(NamedTuple):
    """A job, or a message that its receiver has not applied yet."""

    name: str
    id: str | None
    to: str | None  # the receiver of a message, as kind/key
    at: float  # of the next attempt, in Unix seconds
    attempts: int  # the handler's own failures
    error: str | None  # the error of the last attempt


class Listed(tuple[str, T], Generic[T]):
    """The pair of a key and its value.

    The attribute jobs is no part of the tuple, so that `for key, value in ...` works.
    """

    jobs: list[ListedJob]

    @property
    def key(self) -> str:
        return self[0]

    @property
    def value(self) -> T:
        return self[1]


def listed_jobs(header: Header) -> list[ListedJob]:
    """Omits the messages that have arrived, and only wait for the receiver to forget them."""
    return [
        ListedJob(
            name=entry["name"],
            id=entry.get("id"),
            to=entry.get("to"),
            at=entry["at"] / 1000,
            attempts=entry.get("tries", 0),
            error=entry.get("error"),
        )
        for entry in header.entries()
        if not entry.get("sent")
    ]
