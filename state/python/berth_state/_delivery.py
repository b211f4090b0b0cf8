"""The receiver's side of messages, as in Header.Receive of Go's package jobrow.

A sender repeats a delivery until it is acknowledged. Four rules make each message take effect
exactly once, and in order:

1. The receiver stores a message's change together with the message's token, as a delivery record.
   It skips a message for which it already has a record.
2. Records must not pile up. Once the sender has stored that a message has arrived, it tells the
   receiver to forget the record. The receiver then raises its floor to the message's stamp.
3. An earlier owner of the sender may have been frozen, and deliver a copy after that. So the
   receiver rejects each message whose stamp is not above the floor. If that message was no copy,
   the sender retries it with a higher stamp.
4. If a message fails or is rejected, the later messages of the delivery are not applied either.

A delivery that applies nothing writes nothing. berth's docs/internals/jobs.md explains why that is
safe.
"""

import copy
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from ._causes import cause_of
from ._change import Content
from ._error import not_stored, text_of
from ._header import Entry
from ._job import Message, Sender, message_of
from ._kind import Kind
from ._limits import BATCH_BYTES_MAX, DELIVERY_RECORDS_MAX
from ._link import Frame
from ._log import logger
from ._owner import Owner
from ._work import Access, Work


class _Refused(Exception):
    """Ends an edit whose first message was not applied, and so has nothing to store or confirm."""


class Delivery:
    def __init__(self, kind: Kind[Any], owner: Owner, delivery: Frame) -> None:
        self.error: Exception | None = None  # set if a message has failed
        self._kind = kind
        self._owner = owner
        sender_kind, _, sender_key = delivery["from"].partition("/")
        self._sender = Sender(sender_kind, sender_key)
        self._messages: list[Entry] = delivery["messages"] or []
        self._is_forget = bool(delivery.get("isForget"))
        self._commit = delivery.get("commit")  # of the sender's row
        self._needs_write = bool(delivery.get("needsWrite"))  # even if all messages are repeats
        self._applied = 0
        self._refusal: Frame = {}  # for the ack: why the next message was not applied
        self._logs_errors = not kind.is_in_memory  # in a unit test, run_jobs raises the error

    def run(self) -> Work:
        """Applies the messages, and returns the ack once they are stored.

        If a write fails, there is no ack, and the sender repeats the whole delivery.
        """
        inbox = self._kind.inbox
        with suppress(_Refused):
            while self._applied < len(self._messages) and not self._refusal:
                if inbox:
                    with inbox.share(self._owner, self._edit, self._offer) as edit:
                        yield Access(self._owner, edit)
                else:
                    yield Access(self._owner, self._edit)
        ack = {"applied": self._applied} | self._refusal
        if commit := self._kind.history.commit_of(self._owner):
            ack["commit"] = commit
        return {"ack": ack}

    def _edit(self, content: Content) -> Content:
        return self._forget(content) if self._is_forget else self._receive(content)

    def _offer(self, content: Content) -> Content:
        """Applies the messages for another delivery's write, and records nothing for the ack."""
        trial = copy.copy(self)
        trial._logs_errors = False  # this delivery's own edit repeats a message that fails
        with suppress(_Refused):
            return trial._edit(content)
        return content

    def _receive(self, content: Content) -> Content:
        """Applies as many of the remaining messages as fit into one write."""
        records = dict.fromkeys(content.header.delivery_records)
        applied_before, records_before = self._applied, len(records)
        size = 0
        for message in self._messages[self._applied :]:
            if message["t"] not in records:  # with a delivery record, it is a repeat
                changed = self._apply(message, content, len(records))
                if changed is None:
                    break
                content = changed
                records[message["t"]] = None
                size += len(content.text or "")
            self._applied += 1
            if size >= BATCH_BYTES_MAX:
                break
        if self._applied == applied_before:
            raise _Refused
        if len(records) == records_before:
            return content._replace() if self._needs_write else content
        header = content.header.draft()
        header.delivery_records = tuple(records)
        applied = self._messages[: self._applied]
        header.causes += cause_of(self._commit, self._kind.own.id, "pending", applied)
        return content._replace(header=header)

    def _apply(self, message: Entry, content: Content, record_count: int) -> Content | None:
        """Returns the content after a message, or records a refusal and returns None."""
        assert self._kind.handlers
        identity, name = self._owner.identity, message["name"]
        function = self._kind.handlers.messages.get(name)
        if message.get("stamp", 0) <= content.header.floor:
            self._refusal = {"floor": content.header.floor}
        elif record_count >= DELIVERY_RECORDS_MAX:
            self._fail(not_stored(f"{identity} already has {DELIVERY_RECORDS_MAX} receipts"))
        elif function is None:
            self._fail(not_stored(f"the option messages of {identity} has no message {name}"))
        else:
            received = message_of(message.get("args"), self._sender)
            change = _as_change(function, received)
            try:
                return self._kind.edit_of_handler(change, message.get("traceparent"))(content)
            except Exception as error:
                if self._logs_errors:
                    logger.exception("the message %s to %s has failed", name, identity)
                self._fail(error)
                self._refusal["isHandlerError"] = True
        return None

    def _fail(self, error: Exception) -> None:
        self.error = error
        self._refusal = {"failure": text_of(error)}

    def _forget(self, content: Content) -> Content:
        """Replaces the delivery records of the messages by a higher floor."""
        forgotten = {message["t"] for message in self._messages}
        header = content.header.draft()
        header.delivery_records = tuple(
            token for token in header.delivery_records if token not in forgotten
        )
        header.floor = max(header.floor, *(message.get("stamp", 0) for message in self._messages))
        self._applied = len(self._messages)
        has_same_records = header.delivery_records == content.header.delivery_records
        if has_same_records and header.floor == content.header.floor:
            return content
        if not has_same_records:
            header.causes += cause_of(self._commit, self._kind.own.id, "sent", self._messages)
        return content._replace(header=header)


def _as_change(function: Callable[..., object], message: Message) -> Callable[..., object]:
    return lambda value, key: function(value, key, message)
