"""Runs the examples that Go and Node.js run too. state/testdata/README.md describes them."""

import json
import re
import unittest
from contextlib import closing
from pathlib import Path
from typing import Any
from unittest import mock

from berth_state import Key, Message, State, StateError, _limits
from berth_state._calls import amend
from berth_state._change import Content
from berth_state._delivery import Delivery
from berth_state._envelope import parse_envelope
from berth_state._header import Header, split_header
from berth_state._key import KeyedChange
from berth_state._link import Frame
from berth_state._owner import Owner
from berth_state._work import Access, Work
from berth_state.testing import memory

Step = dict[str, Any]

EXAMPLES = json.loads((Path(__file__).parents[2] / "testdata" / "header.json").read_bytes())
OWNER = Owner("cart/1", 1)
NEW_TOKEN = re.compile('"t":"1-[A-Za-z0-9]{16,}')


class HeaderTest(unittest.TestCase):
    def test_limits(self) -> None:
        limits = {
            "nameBytes": _limits.NAME_BYTES_MAX,
            "idBytes": _limits.ID_BYTES_MAX,
            "argsBytes": _limits.ARGS_BYTES_MAX,
            "entriesBytes": _limits.ENTRIES_BYTES_MAX,
            "finishingBytes": _limits.FINISHING_BYTES_MAX,
            "deliveryRecords": _limits.DELIVERY_RECORDS_MAX,
        }
        self.assertEqual(limits, EXAMPLES["limits"])

    def test_valid(self) -> None:
        for example in EXAMPLES["valid"]:
            with self.subTest(example["name"]):
                header = parse(example["text"])
                self.assertEqual(encode(header), example["want"])
                self.assertEqual(len("[") + header.entries_bytes, example["entriesBytes"])

    def test_invalid(self) -> None:
        for example in EXAMPLES["invalid"]:
            with self.subTest(example["name"]), self.assertRaises(StateError):
                parse(example["text"])

    def test_changes(self) -> None:
        now = EXAMPLES["now"] / 1000
        for example in EXAMPLES["changes"]:
            with self.subTest(example["name"]), mock.patch("time.time", return_value=now):
                header = parse(json.dumps(example["header"]))
                for step in example["steps"]:
                    header = self.run_step(header, step)
                got = json.loads(NEW_TOKEN.sub('"t":"1-new', encode(header)))
                self.assertEqual(got, example["want"])

    def run_step(self, header: Header, step: Step) -> Header:
        if step["op"] == "amend":
            content, _ = perform(amend(OWNER, step["amendments"]), header)
            return content.header
        if step["op"] in ("receive", "forget"):
            return self.deliver(header, step)

        change = KeyedChange(
            lambda _, key: call_key(key, step),
            OWNER.epoch,
            header,
            job_names={"work"},
            is_request=True,
            traceparent=None,
        )
        if step.get("isRefused"):
            self.assertRaises(TypeError, change, {})
        else:
            change({})
        return change.header

    def deliver(self, header: Header, step: Step) -> Header:
        frame = {"from": "cart/2", "isForget": step["op"] == "forget", "messages": step["messages"]}
        state = State[Any](memory(), "cart", [], messages={"add": add, "fail": fail})
        with closing(state):
            delivery = Delivery(state._kind, OWNER, parse_envelope(json.dumps(frame)))
            content, reply = perform(delivery.run(), header)

        got = reply["ack"] | {"handled": json.loads(content.text or "[]")}
        got.pop("failure", None)  # each language has its own text
        self.assertEqual(got, step.get("want", {"handled": [], "applied": len(step["messages"])}))
        return content.header


def parse(text: str) -> Header:
    header, _ = split_header(OWNER.identity, f"j{text}\n")
    return header


def encode(header: Header) -> str:
    return (header.column_with(None) or "").removeprefix("j").removesuffix("\n")


def call_key(key: Key, step: Step) -> None:
    match step["op"]:
        case "schedule":
            at = step["at"] / 1000 if "at" in step else None
            key.schedule(step["name"], id=step.get("id"), at=at, args=step.get("args"))
        case "cancel":
            key.cancel(step["id"])
        case "send":
            key.send(step["kind"], step["key"], step["name"], step.get("args"))
        case "delete":
            key.delete()
        case op:
            raise AssertionError(f"unknown op {op}")


def add(handled: list[object], key: Key, message: Message) -> None:
    handled.append(message.args)


def fail(handled: list[object], key: Key, message: Message) -> None:
    raise ValueError("no")


def perform(work: Work, header: Header) -> tuple[Content, Frame]:
    """Applies the edits of some work, as a State would. Returns the row and the reply."""
    content = Content(OWNER.epoch, "[]", header)
    try:
        access = next(work)
        while True:
            assert isinstance(access, Access) and access.edit
            try:
                content = access.edit(content)
            except Exception as error:
                access = work.throw(error)
            else:
                access = work.send(content)
    except StopIteration as end:
        return content, end.value
