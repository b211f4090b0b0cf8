"""The header: the first line of a row that contains jobs or messages, or has received a message.

    j{"jobs":[{"t":"57344-Q3...","name":"answer","at":1799000000000}],"receipts":[],"floor":0}

berth's docs/internals/jobs.md describes the fields. Go's package jobrow follows the same rules.
"""

import json
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from ._args import check_syntax
from ._envelope import parse_envelope
from ._error import not_stored
from ._time import NEVER
from ._value import print_json, size_of

# An entry is a job, or a message if it has the field "to". It is a plain dict, so that fields which
# only a newer version of the library knows survive a write. Its "args" are their JSON.
Entry = dict[str, Any]

# A step of some messages in another row, without which a write must not be stored. It has that
# row's commit, and "step" and "tokens". See _causes.py.
Cause = dict[str, Any]

PREFIX = "j"

# Separates the new token of a retry from the token of the job that it retries.
RETRY_SEPARATOR = "."

_BEFORE_ARGS = ',"args":'
_TRACEPARENT = re.compile(r',"traceparent":"[^"]*"')


@dataclass(slots=True)
class Header:
    """A parsed header.

    To modify a header, call draft, and modify the result. If the change then fails, the header in
    the key's copy is still that of the stored row.
    """

    # The JSON of each entry, by its token. A write then encodes only the entries that have changed.
    texts: dict[str, str] = field(default_factory=dict)
    tokens_by_id: dict[str, str] = field(default_factory=dict)
    entries_bytes: int = 0  # the size of the texts, with a comma for each
    # The tokens of the messages that this key has applied, and that their senders may still repeat.
    delivery_records: tuple[str, ...] = ()
    floor: int = 0  # the highest stamp of a message whose delivery record is forgotten

    # The entries that have changed since the last load or write: their tokens, which the agent gets
    # in the next report, and their earliest time, which the alarm must cover.
    changed: dict[str, None] = field(default_factory=dict)
    earliest_changed: float = NEVER
    causes: tuple[Cause, ...] = ()  # of those changes

    def draft(self) -> "Header":
        return Header(
            self.texts.copy(),
            self.tokens_by_id.copy(),
            self.entries_bytes,
            self.delivery_records,
            self.floor,
            self.changed.copy(),
            self.earliest_changed,
            self.causes,
        )

    def is_empty(self) -> bool:
        return not (self.texts or self.delivery_records or self.floor)

    def find(self, token: str) -> Entry | None:
        """Returns the entry with a token, or None. The caller gets its own copy."""
        text = self.texts.get(token)
        return None if text is None else _entry_of(text)

    def find_job(self, id: str) -> Entry | None:
        return self.find(self.tokens_by_id.get(id, ""))

    def has_job_named(self, name: str) -> bool:
        field = f'"name":{print_json(name)}'  # a search for this spares most entries their parse
        found = (_entry_of(text) for text in self.texts.values() if field in text)
        return any(entry["name"] == name and not entry.get("to") for entry in found)

    def entries(self) -> Iterator[Entry]:
        return map(_entry_of, self.texts.values())

    def earliest(self) -> float:
        """Returns when the first entry is due, in Unix milliseconds, or NEVER."""
        at: float = min((entry["at"] for entry in self.entries()), default=NEVER)
        return at

    def add(self, entry: Entry, bytes_max: int) -> None:
        """Adds an entry, which replaces the job with the same id.

        If the header would become too large, it raises and changes nothing. Only this method checks
        that limit. So a full header can still record failed attempts, and its jobs can finish.
        A replacement that needs no further room is always allowed.
        """
        text = _text_of(entry)
        replaced = self.tokens_by_id.get(entry.get("id", ""))
        freed = _bytes_of(self.texts[replaced]) if replaced else 0
        size = len("[") + self.entries_bytes - freed + _bytes_of(text)
        if size > bytes_max and _bytes_of(text) > freed:
            raise ValueError(
                f"the key's jobs and pending messages would have {size} bytes of JSON, "
                f"and the limit is {bytes_max >> 20} MiB: pass smaller args, or use more keys"
            )
        if replaced:
            self.remove(replaced)
        self._put(entry, text)

    def remove(self, token: str) -> None:
        # An entry that is already gone is not reported. The agent would take that report as proof
        # that an operator's drop has come before the job's result.
        if entry := self.find(token):
            self.changed[token] = None
            self.entries_bytes -= _bytes_of(self.texts.pop(token))
            self.tokens_by_id.pop(entry.get("id", ""), None)

    def finish(self, token: str) -> None:
        """Removes a job because its result is being stored, and does not report that.

        The agent would take the report for a cancellation, and abort the attempt just before its
        reply. It learns of the removal from that reply instead.
        """
        self.remove(token)
        del self.changed[token]

    def remove_jobs(self) -> None:
        """Removes all jobs, for a delete. Messages stay, because a committed one must arrive."""
        for token in [entry["t"] for entry in self.entries() if not entry.get("to")]:
            self.remove(token)

    def amend(self, amendment: dict[str, Any]) -> None:
        """Applies a change by the agent's runner to an entry, unless that entry is already gone."""
        entry = self.find(amendment["t"])
        if entry is None or amendment.get("remove"):
            self.remove(amendment["t"])
            return
        if amendment.get("sent"):
            entry = without(entry, "args", "tries", "error", "failedAt") | {"sent": True}
        for name in ("at", "tries", "error", "failedAt", "suspects", "hangs"):
            if amendment.get(name):
                entry[name] = amendment[name]
        if amendment.get("suspects") == 0:
            entry = without(entry, "suspects")
        if amendment.get("stamp", 0) > entry.get("stamp", 0):
            entry["stamp"] = amendment["stamp"]
        self._put(entry, _text_of(entry))

    def take_changed(self) -> Iterable[str]:
        """Returns the tokens of the entries that have changed, and starts a new record."""
        changed, self.changed, self.earliest_changed = self.changed, {}, NEVER
        self.causes = ()
        return changed

    def column_with(self, value: str | None) -> str | None:
        """Returns the text that a row stores for this header and a value.

        An empty header is left out, so that a State without jobs can read the row again.
        """
        if self.is_empty():
            return value
        entries, records = ",".join(self.texts.values()), print_json(self.delivery_records)
        fields = f'"jobs":[{entries}],"receipts":{records},"floor":{self.floor}'
        return f"{PREFIX}{{{fields}}}\n{value or ''}"

    def _put(self, entry: Entry, text: str) -> None:
        token = entry["t"]
        if token in self.texts:
            self.entries_bytes -= _bytes_of(self.texts[token])
        self.texts[token] = text
        self.entries_bytes += _bytes_of(text)
        if entry.get("id"):
            self.tokens_by_id[entry["id"]] = token
        self.changed[token] = None
        self.earliest_changed = min(self.earliest_changed, entry["at"])


NO_HEADER = Header()


def split_header(identity: str, column: str) -> tuple[Header, str | None]:
    """Splits a column that starts with PREFIX into its header and the rest."""
    line, newline, rest = column.removeprefix(PREFIX).partition("\n")
    try:
        if not newline:
            raise ValueError("it has no end")
        return _parse(parse_envelope(line)), rest or None
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        message = f"the first line of {identity} is no header of jobs and messages: {error!r}"
        raise not_stored(message) from error


def without(entry: Entry, *names: str) -> Entry:
    return {name: value for name, value in entry.items() if name not in names}


def idempotency_key_of(token: str) -> str:
    """Returns the part of a job's token that its handler gets."""
    return token.rpartition(RETRY_SEPARATOR)[2]


def _text_of(entry: Entry) -> str:
    """The arguments come last, so that _entry_of can split them off."""
    if "args" not in entry:
        return print_json(entry)
    others = entry.copy()
    args = others.pop("args")
    return f"{print_json(others)[:-1]}{_BEFORE_ARGS}{args}}}"


def _entry_of(text: str) -> Entry:
    others, has_args, args = text.partition(_BEFORE_ARGS)
    entry: Entry = json.loads(others + "}" if has_args else text)
    if has_args:
        entry["args"] = args[:-1]
    return entry


def _parse(fields: dict[str, Any]) -> Header:
    records = tuple(_field(fields, "receipts", default=[]))
    if not all(isinstance(token, str) for token in records):
        raise TypeError("a delivery record is no string")
    header = Header(delivery_records=records, floor=_field(fields, "floor", default=0))
    for entry in _field(fields, "jobs", default=[]):
        if not isinstance(entry["t"], str) or not isinstance(entry["name"], str):
            raise TypeError("a token or a name is no string")
        if type(entry["at"]) is not int:  # isinstance would accept a bool
            raise TypeError("a time is no integer")
        if "args" in entry:
            check_syntax(entry["args"])  # the agent would reject a report with invalid JSON
        header._put(entry, _text_of(entry))
    header.take_changed()
    return header


def _field(fields: dict[str, Any], name: str, default: object) -> Any:
    """Returns a field of the default's type. null counts as missing, as it does in Go."""
    value = fields.get(name)
    if value is None:
        return default
    if type(value) is not type(default):
        raise TypeError(f"{name} is no {type(default).__name__}")
    return value


def _bytes_of(text: str) -> int:
    """Omits the span, or sampling would decide whether a change fits."""
    size = size_of(text) + len(",")
    span = _TRACEPARENT.search(text.partition(_BEFORE_ARGS)[0])
    return size - len(span[0]) if span else size
