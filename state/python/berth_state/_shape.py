"""Migrates a stored value to the shape that this release of the application expects.

A stored value starts with its schema number, which counts the steps of migrate that it has had, as
with Schema in Go's sqlstate:

    v2:{"items":[]}

An older release that has fewer steps rejects such a row, instead of misreading and overwriting it.
The prefix also makes the row invalid JSON, so even a version of the library that knows no steps
rejects it.
"""

import json
import re
from collections.abc import Callable, Collection, Sequence
from typing import Any, NamedTuple

from ._change import Content, Text, apply, apply_to_row
from ._error import not_stored
from ._header import NO_HEADER, PREFIX, Header, split_header
from ._key import Key
from ._owner import Owner
from ._value import encode, is_container

Migration = Callable[[Any], None] | Callable[[Any, Key], None]

_PREFIX = re.compile("v([0-9]+):")
_MISSING = object()


class Current(NamedTuple):
    """A stored value in the shape of this release."""

    text: Text
    header: Header
    is_migrated: bool  # migrate has changed the row


class Shape:
    def __init__(
        self,
        initial: str,
        migrate: Callable[[Any], None] | Sequence[Migration] | None,
        job_names: Collection[str] | None,
    ) -> None:
        """job_names is None for a State without the options jobs and messages."""
        self._initial = initial
        self._job_names = job_names
        self._steps: tuple[Migration, ...] = ()
        self._add_fields: Callable[[Any], None] | None = None  # if migrate is one function
        if callable(migrate):
            self._add_fields = migrate
        elif isinstance(migrate, list | tuple) and all(map(callable, migrate)):
            self._steps = tuple(migrate)
        elif migrate is not None:
            raise TypeError("migrate must be a list of functions: write migrate=[first, second]")
        value = json.loads(initial)
        self._defaults: dict[str, Any] = value if isinstance(value, dict) else {}
        self.fields = self._defaults.keys()  # the top-level fields, which each value gets
        self.schema = len(self._steps)
        # By these names, the agent notices a step that has moved. A lambda's name says nothing.
        names = (str(getattr(step, "__name__", "")) for step in self._steps)
        self.step_names = ["" if name == "<lambda>" else name for name in names]
        # Whether this release can give a row a header. Any release keeps the header that a row has.
        self.has_jobs = job_names is not None

    def column_of(self, text: Text) -> str | None:
        """Returns what a row stores for a value of this release."""
        return text if text is None or self.schema == 0 else f"v{self.schema}:{text}"

    def read(self, owner: Owner, column: str | None) -> Current:
        """Parses a row, runs its missing steps, and adds missing fields. It stores nothing."""
        identity = owner.identity
        header, column = self.split_header(identity, column)
        if column is None:
            return Current(None, header, is_migrated=False)  # the initial value needs no step

        schema, text = split_schema(column)
        if schema > self.schema:
            raise not_stored(
                f"{identity} is from a newer release: its schema number is {schema}, "
                f"and migrate has {self.schema} steps here. Run a release with all its steps"
            )
        value = _parse_stored(identity, text)
        is_migrated = schema < self.schema
        for step in self._steps[schema:]:
            content = Content(owner.epoch, text, header)
            encoded, header = apply_to_row(step, content, self._initial, self._job_names)
            if encoded is None:  # the step has called key.delete
                return Current(None, header, is_migrated)
            text, value = encoded.text, encoded.value
        if self._add_fields:
            # A single function has no schema number. So it runs at each load, and an older release
            # still accepts its result. Both are safe only if the function does nothing but add
            # fields.
            added = apply(self._add_fields, text)
            # A different text does not prove a change: another language, or a column of the type
            # jsonb, prints the same value in another way.
            if added.text != text and _has_additions(value, added.value, ""):
                text, value = added.text, added.value
                is_migrated = True

        # Add the missing fields of the initial value only after the steps. A step expects the old
        # shape, and would convert a field that already has the new one.
        if isinstance(value, dict) and not self.fields <= value.keys():
            missing = {name: field for name, field in self._defaults.items() if name not in value}
            text = encode(value | missing).text
        return Current(text, header, is_migrated)

    def split_header(self, identity: str, column: str | None) -> tuple[Header, str | None]:
        if column is None or not column.startswith(PREFIX + "{"):
            return NO_HEADER, column
        return split_header(identity, column)


def split_schema(column: str) -> tuple[int, str]:
    """Splits a stored value into its schema number and its JSON."""
    prefix = _PREFIX.match(column)
    return (int(prefix[1]), column[prefix.end() :]) if prefix else (0, column)


def _parse_stored(identity: str, text: str) -> Any:
    """Returns the stored object or array, and raises for anything else.

    A Go service can also store a number or a string, which this library must not overwrite.
    """
    try:
        value = json.loads(text)
    except ValueError:
        value = None
    if not is_container(value):
        raise not_stored(f"the stored value of {identity} is no JSON object or array")
    return value


def _has_additions(before: Any, after: Any, path: str) -> bool:
    """Reports whether after has more fields than before, at any depth.

    It raises if the two differ in any other way.
    """
    if isinstance(before, dict) and isinstance(after, dict):
        fields = [
            _has_additions(field, after.get(name, _MISSING), f"{path}.{name}")
            for name, field in before.items()
        ]
        return any(fields) or len(after) > len(before)
    if isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        elements = [_has_additions(old, after[i], f"{path}[{i}]") for i, old in enumerate(before)]
        return any(elements)
    if before is None and after is not _MISSING:
        return after is not None  # a field that was None counts as missing, so it may be filled
    if before == after and isinstance(before, bool) == isinstance(after, bool):  # as 1 == True
        return False
    changed = f'the field "{path.removeprefix(".")}"' if path else "the value"
    raise TypeError(
        f"migrate has changed or removed {changed}, but a single function may only add fields: "
        "pass a list of steps, as in migrate=[step]"
    )
