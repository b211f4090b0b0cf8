"""Converts an envelope from and to JSON.

An envelope is anything that contains jobs or messages: a header, or a frame of the link.

In a parsed envelope, the "args" of each entry are a string with their JSON. Only a handler gets
them decoded. So this library passes on exactly what another language has written, and no arguments
can make a whole envelope fail, not even those that are too deep for the module json.
"""

import json
import re
from typing import Any

from ._value import print_json

# This cannot match within a string, where a quote is escaped.
_ARGS_NAME = re.compile(r'"args"\s*:\s*')

_STRING = r'"[^"\\]*(?:\\.[^"\\]*)*"?'
_SCALAR = re.compile(_STRING + "|[^,}]*")
_STRING_OR_BRACKET = re.compile(_STRING + r"|(?P<opening>[\[{])|(?P<closing>[\]}])")
_QUOTED_ARGS = re.compile(f'"args":({_STRING})')


def parse_envelope(text: str) -> Any:
    parts, end = [], 0
    while name := _ARGS_NAME.search(text, end):
        start = name.end()
        parts.append(text[end:start])
        end = _end_of_value(text, start)
        parts.append(print_json(text[start:end]))
    parts.append(text[end:])
    return json.loads("".join(parts))


def print_envelope(envelope: object) -> str:
    return _QUOTED_ARGS.sub(_unquote_args, print_json(envelope))


def _unquote_args(match: re.Match[str]) -> str:
    return f'"args":{json.loads(match[1])}'


def _end_of_value(text: str, start: int) -> int:
    """Returns the index after a JSON value, which it does not validate."""
    if not text.startswith(("[", "{"), start):
        scalar = _SCALAR.match(text, start)
        assert scalar  # the pattern also matches an empty string
        return scalar.end()
    depth = 0
    for token in _STRING_OR_BRACKET.finditer(text, start):
        if token.lastgroup == "opening":
            depth += 1
        elif token.lastgroup == "closing":
            depth -= 1
        if depth == 0:
            return token.end()
    return len(text)
