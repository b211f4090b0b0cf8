"""Checks the names and IDs of jobs, and the names and receivers of messages."""

import re

from ._error import class_of
from ._limits import ID_BYTES_MAX, KEY_BYTES_MAX, KIND_BYTES_MAX, NAME_BYTES_MAX

# The same rules as for Go's placement.Identity.
_KIND = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*")
_CONTROL_CHARACTER = re.compile(r"[\x00-\x1f\x7f-\x9f]")


def check_name(name: object) -> None:
    _check_line("the name of a job or a message", name, NAME_BYTES_MAX)


def check_id(job_id: object) -> None:
    _check_text("the id of a job", job_id, ID_BYTES_MAX)


def receiver_of(kind: str, key: str) -> str:
    """Returns the identity of a message's receiver, and raises if it is invalid.

    A message to an invalid identity could never be delivered, and would stay in its sender's row
    for ever.
    """
    _check_text("the receiver's kind", kind, KIND_BYTES_MAX)
    if not _KIND.fullmatch(kind):
        raise TypeError(
            f"invalid kind {kind!r} of the receiver: "
            'use an ASCII letter or digit, and then letters, digits, ".", "_" or "-"'
        )
    _check_line("the receiver's key", key, KEY_BYTES_MAX)
    return "/".join((kind, key))  # an f-string would print the name of an Enum, not its value


def _check_line(subject: str, text: object, bytes_max: int) -> None:
    if _CONTROL_CHARACTER.search(_check_text(subject, text, bytes_max)):
        raise TypeError(f"{subject} must have no control character: {text!r}")


def _check_text(subject: str, text: object, bytes_max: int) -> str:
    if not isinstance(text, str):
        raise TypeError(f"{subject} must be a string, not of the type {class_of(text)}")
    if not text:
        raise TypeError(f"{subject} must not be empty")
    try:
        size = len(text.encode())
    except UnicodeEncodeError:
        raise TypeError(f"{subject} has half of a surrogate pair: {text!r}") from None
    if size > bytes_max:
        raise ValueError(f"{subject} has {size} bytes, and the limit is {bytes_max}")
    return text
