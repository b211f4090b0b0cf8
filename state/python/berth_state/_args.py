"""Encodes and decodes the arguments of jobs and messages. They follow the rules of values."""

import json
import math
from contextlib import suppress
from typing import Any

from ._limits import ARGS_BYTES_MAX
from ._value import check_nesting, encode


def encode_args(args: object) -> str:
    encoded = encode(args, "args")
    check_nesting(encoded, "args")
    if encoded.size > ARGS_BYTES_MAX:
        raise ValueError(
            f"args has {encoded.size} bytes of JSON, and the limit is 64 KiB: "
            "keep large data in the value"
        )
    return encoded.text


def decode_args(text: str | None) -> Any:
    """Raises ValueError for valid JSON that Python cannot hold."""
    if text is None:
        return None
    try:
        return _decoder.decode(text)
    except RecursionError:
        raise ValueError("the args are nested too deeply for Python") from None


def check_syntax(text: str) -> None:
    """Raises ValueError if some stored arguments are not JSON. They need not be decodable."""
    with suppress(RecursionError):
        _syntax_checker.decode(text)


def _finite_float(text: str) -> float:
    number = float(text)
    if math.isinf(number):
        raise ValueError(f"the args have the number {text[:40]}, which is too large")
    return number


def _reject_constant(text: str) -> None:
    """The module json accepts NaN and Infinity, but the agent and the other languages do not."""
    raise ValueError(f"the args have {text}, which is no JSON")


_decoder = json.JSONDecoder(parse_float=_finite_float)
# parse_int is str, because int rejects more than 4,300 digits.
_syntax_checker = json.JSONDecoder(parse_int=str, parse_constant=_reject_constant)
