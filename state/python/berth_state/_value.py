"""Turns a value into JSON, unless JSON would lose a part of it."""

import json

from ._limits import VALUE_BYTES_MAX

_encoder = json.JSONEncoder(allow_nan=False, ensure_ascii=False, separators=(",", ":"))


def encode(value: object) -> str:
    try:
        # UTF-8 has no form for half of a surrogate pair. The replacement is also JSON's escape.
        data = _encoder.encode(value).encode(errors="backslashreplace")
    except (TypeError, ValueError) as error:
        raise TypeError(
            f"JSON cannot store the value ({error}): use dicts, lists, strings and finite numbers"
        ) from error
    if len(data) > VALUE_BYTES_MAX:
        raise ValueError(
            f"the value has {len(data)} bytes of JSON, and the limit is 1 MiB: "
            "remove old data, or use more keys"
        )
    text = data.decode()
    # The key 7 would come back as "7", and the next change would start a second entry for 7.
    if json.loads(text) != value:
        raise TypeError(
            "JSON cannot store the value unchanged: use strings as keys, and lists for tuples"
        )
    return text


def is_container(value: object) -> bool:
    return isinstance(value, dict | list)
