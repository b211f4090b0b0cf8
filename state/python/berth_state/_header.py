"""The first line of a row that has jobs or messages, or has received a message.

    j{"jobs":[{"t":"57344-Q3...","name":"answer","at":1799000000000}],"receipts":[],"floor":0}

berth's docs/internals/jobs.md has the fields. Go's package jobs has the same rules.
"""

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from ._error import not_stored
from ._limits import ENTRIES_BYTES_MAX
from ._time import NEVER
from ._value import print_json, size_of

# A job, or with "to" a message. It keeps the fields that this release does not know.
Entry = dict[str, Any]

PREFIX = "j"


@dataclass(slots=True)
class Header:
    """Only a draft may be modified, so a change that fails leaves the row's header as it was."""

    # The JSON of each entry, by its token. So a write prints only the entries that it changes.
    texts: dict[str, str] = field(default_factory=dict)
    tokens_by_id: dict[str, str] = field(default_factory=dict)
    entries_bytes: int = 0  # with a separator for each
    # The tokens of the applied messages whose senders may not know that yet.
    receipts: tuple[str, ...] = ()
    floor: int = 0  # the highest stamp of a message whose receipt is forgotten

    # Since the last load or write: the tokens for the report, and the time for the alarm.
    changed: dict[str, None] = field(default_factory=dict)
    earliest_changed: float = NEVER

    def draft(self) -> "Header":
        return Header(
            self.texts.copy(),
            self.tokens_by_id.copy(),
            self.entries_bytes,
            self.receipts,
            self.floor,
            self.changed.copy(),
            self.earliest_changed,
        )

    def find(self, token: str) -> Entry | None:
        """Each caller gets its own copy."""
        text = self.texts.get(token)
        entry: Entry | None = None if text is None else json.loads(text)
        return entry

    def entries(self) -> Iterator[Entry]:
        return map(json.loads, self.texts.values())

    def earliest(self) -> float:
        """Returns the time of the first attempt in Unix milliseconds, or NEVER."""
        at: float = min((entry["at"] for entry in self.entries()), default=NEVER)
        return at

    def add(self, entry: Entry) -> None:
        """Replaces the job with the same id. A refusal changes nothing.

        Only this method has a limit, so a full header can still record failures and become empty.
        """
        text = print_json(entry)
        replaced = self.tokens_by_id.get(entry.get("id", ""))
        freed = _bytes_of(self.texts[replaced]) if replaced else 0
        size = len("[") + self.entries_bytes - freed + _bytes_of(text)
        if size > ENTRIES_BYTES_MAX:
            raise ValueError(
                f"the key's jobs and pending messages would have {size} bytes of JSON, "
                "and the limit is 1 MiB: pass smaller args, or use more keys"
            )
        if replaced:
            self.remove(replaced)
        self._put(entry, text)

    def remove(self, token: str) -> None:
        # Also if it is gone, because the agent may have missed that.
        self.changed[token] = None
        if entry := self.find(token):
            self.entries_bytes -= _bytes_of(self.texts.pop(token))
            self.tokens_by_id.pop(entry.get("id", ""), None)

    def finish(self, token: str) -> None:
        """Removes a job for its own result. A report of that would abort it before its reply."""
        self.remove(token)
        del self.changed[token]

    def remove_jobs(self) -> None:
        """A message that is committed must arrive, so it stays."""
        for token in [entry["t"] for entry in self.entries() if not entry.get("to")]:
            self.remove(token)

    def amend(self, amendment: dict[str, Any]) -> None:
        """Applies what the agent's runner has decided. That revives no entry."""
        entry = self.find(amendment["t"])
        if entry is None or amendment.get("remove"):
            self.remove(amendment["t"])
            return
        if amendment.get("sent"):
            entry = without(entry, "args", "tries", "error") | {"sent": True}
        entry |= {name: amendment[name] for name in ("at", "tries", "error") if amendment.get(name)}
        if amendment.get("stamp", 0) > entry.get("stamp", 0):
            entry["stamp"] = amendment["stamp"]
        self._put(entry, print_json(entry))

    def take_changed(self) -> Iterable[str]:
        """Follows a load or a write, and returns the tokens of what that has changed."""
        changed, self.changed, self.earliest_changed = self.changed, {}, NEVER
        return changed

    def column_with(self, value: str | None) -> str | None:
        """Without content, the row is again one that a State without jobs can read."""
        if not (self.texts or self.receipts or self.floor):
            return value
        entries, receipts = ",".join(self.texts.values()), print_json(self.receipts)
        fields = f'"jobs":[{entries}],"receipts":{receipts},"floor":{self.floor}'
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
    """Returns the header of a column that starts with PREFIX, and the rest."""
    line, newline, rest = column.removeprefix(PREFIX).partition("\n")
    try:
        if not newline:
            raise ValueError("it has no end")
        return _parse(json.loads(line)), rest or None
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        message = f"the first line of {identity} is no header of jobs and messages: {error!r}"
        raise not_stored(message) from error


def without(entry: Entry, *names: str) -> Entry:
    return {name: value for name, value in entry.items() if name not in names}


def _parse(fields: dict[str, Any]) -> Header:
    # Go prints an empty list as null.
    header = Header(receipts=tuple(fields.get("receipts") or ()), floor=int(fields.get("floor", 0)))
    for entry in fields.get("jobs") or ():
        if not isinstance(entry["t"], str) or not isinstance(entry["name"], str):
            raise TypeError("a token or a name is no string")
        header._put(entry, print_json(entry))
    header.take_changed()
    return header


def _bytes_of(text: str) -> int:
    return size_of(text) + len(",")
