"""Compares each shortcut of update with plain JSON, for random values:

- The result is the copy that the check of the value has decoded.
- deadline gets a copy from marshal, and runs once for each change.
- The size of a text comes from the check for halves of surrogate pairs.
- A header keeps the text of each entry, and their total size.

A failure shows its seed. Set TEST_SEED to repeat it.
"""

import json
import os
import random
import unittest
from collections import Counter
from typing import Any

from berth_state import Key, State
from berth_state._value import encode
from berth_state.testing import headers_for, memory

ROUNDS = 1000
SOON = 2_000_000_000
HEADERS = headers_for("cart/1")

CHARACTERS = 'a"\\\n\x00é\u2028\ud83d\ude00😀'
SCALARS = [None, True, False, 0, 1, -(2**70), 0.1, -0.0, 1.0, 1e300]
UNSTORABLE = [float("nan"), float("inf"), (1,), {1}, b"", {7: 1}, {None: 1}, Counter("a")]

SEED = int(os.environ.get("TEST_SEED") or random.randrange(2**32))

rng = random.Random()


def random_text() -> str:
    return "".join(rng.choices(CHARACTERS, k=rng.randrange(3)))


def random_value(depth: int) -> Any:
    if rng.random() < 0.01:
        return rng.choice(UNSTORABLE)
    match rng.randrange(4 if depth else 2):
        case 0:
            return rng.choice(SCALARS)
        case 1:
            return random_text()
        case 2:
            return [random_value(depth - 1)] * rng.randrange(3)  # the same object twice
    return {random_text(): random_value(depth - 1) for _ in range(rng.randrange(4))}


def survives_json(value: object) -> bool:
    """Unlike ==, repr tells 1 from 1.0 and True, and a Counter from a dict."""
    try:
        return repr(json.loads(json.dumps(value, allow_nan=False))) == repr(value)
    except (TypeError, ValueError):
        return False


def destroy(value: object) -> None:
    """Empties each container, which shows in any other holder of it."""
    if isinstance(value, dict | list):
        for element in list(value.values() if isinstance(value, dict) else value):
            destroy(element)
        value.clear()


def check_values() -> None:
    seen: list[str] = []

    def deadline(cart: Any) -> None:
        seen.append(repr(cart))
        destroy(cart)

    carts = State[Any](memory(), "cart", {"x": 0}, deadline=deadline, on_deadline=print)
    stored = repr(carts.get(HEADERS))
    for _ in range(ROUNDS):
        own = {"x": random_value(4)}
        want = repr(own)
        seen.clear()
        try:
            result = carts.update(HEADERS, lambda cart, own=own: cart.update(own))  # type: ignore[misc]
        except TypeError:
            assert not survives_json(own), f"{want} is refused"
        else:
            assert survives_json(own), f"{want} is stored"
            assert [repr(result), *seen] == [want, want], (result, seen, want)
            encoded = encode(own)
            assert encoded.size == len(encoded.text.encode()), want
            destroy(result)
            assert repr(own) == want, f"the result or deadline shares a part of {want}"
            destroy(own)
            stored = want
        assert repr(carts.get(HEADERS)) == stored, stored


def check_headers() -> None:
    store = memory()
    carts = State[Any](store, "cart", {}, jobs={"work": lambda _: None})
    want: dict[str, str] = {}  # the args of each job by its ID, oldest first

    def change(_: Any, key: Key) -> None:
        job_id, args = rng.choice("abcdé"), [random_value(2)]
        if rng.random() < 0.3:
            key.cancel(job_id)
            want.pop(job_id, None)
        elif survives_json(args):
            key.schedule("work", id=job_id, at=SOON, args=args)
            want.pop(job_id, None)
            want[job_id] = repr(args)

    for _ in range(ROUNDS):
        if rng.random() < 0.1:
            carts.close()  # the next call parses the row
        carts.update(HEADERS, change)
        line = (store.tables["berth_state"]["cart/1"].value or "").rpartition("\n")[0]
        entries = json.loads(line[1:])["jobs"] if line else []
        assert [(e["id"], repr(e["args"])) for e in entries] == list(want.items()), line

        printed = json.dumps(entries, ensure_ascii=False, separators=(",", ":"))
        size = len(printed.encode(errors="backslashreplace")) - len("[") if entries else 0
        assert carts._kind.copies._copies["cart/1"].header.entries_bytes == size, line


class SameAsJsonTest(unittest.TestCase):
    def setUp(self) -> None:
        rng.seed(SEED)

    def test_values(self) -> None:
        with self.subTest(TEST_SEED=SEED):
            check_values()

    def test_headers(self) -> None:
        with self.subTest(TEST_SEED=SEED):
            check_headers()
