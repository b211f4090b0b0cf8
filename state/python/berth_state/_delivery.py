"""The receiver's side of messages, as in Header.Receive of Go's package jobs.

1. A message's change is stored together with its token, as a receipt. So a repeat has no effect.
2. Once the sender has stored that, it has the receipt forgotten, which raises the floor.
3. A frozen sender may still deliver a copy. So a stamp up to the floor is refused.
4. A message that fails or is refused holds up the later ones, which keeps the sender's order.
"""

from collections.abc import Callable
from typing import Any

from ._change import Content
from ._error import not_stored, text_of
from ._header import Entry
from ._job import Message, Sender
from ._kind import Kind
from ._limits import BATCH_BYTES_MAX, RECEIPTS_MAX
from ._link import Frame
from ._log import logger
from ._owner import Owner
from ._work import Access, Work


class Delivery:
    def __init__(self, kind: Kind[Any], owner: Owner, delivery: Frame) -> None:
        self.error: Exception | None = None  # of the message that has failed
        self._kind = kind
        self._owner = owner
        sender_kind, _, sender_key = delivery["from"].partition("/")
        self._sender = Sender(sender_kind, sender_key)
        self._messages: list[Entry] = delivery["messages"] or []
        self._is_forget = bool(delivery.get("isForget"))
        self._applied = 0
        self._refusal: Frame = {}  # the fields of the ack that say why it has stopped

    def run(self) -> Work:
        """The ack follows the writes. If one fails, the sender repeats the whole delivery."""
        while self._applied < len(self._messages) and not self._refusal:
            yield Access(self._owner, self._forget if self._is_forget else self._receive)
        return {"ack": {"applied": self._applied} | self._refusal}

    def _receive(self, content: Content) -> Content:
        """Applies the next messages, as far as they fit into a batch."""
        receipts = dict.fromkeys(content.header.receipts)
        size = 0
        for message in self._messages[self._applied :]:
            if message["t"] not in receipts:  # otherwise an earlier ack was lost
                changed = self._apply(message, content, len(receipts))
                if changed is None:
                    break
                content = changed
                receipts[message["t"]] = None
            self._applied += 1
            size += len(content.text or "")
            if size >= BATCH_BYTES_MAX:
                break
        header = content.header.draft()
        header.receipts = tuple(receipts)
        return content._replace(header=header)

    def _apply(self, message: Entry, content: Content, receipt_count: int) -> Content | None:
        """Returns None after it has recorded a refusal."""
        assert self._kind.handlers
        identity, name = self._owner.identity, message["name"]
        function = self._kind.handlers.messages.get(name)
        if message.get("stamp", 0) <= content.header.floor:
            self._refusal = {"floor": content.header.floor}
        elif receipt_count >= RECEIPTS_MAX:
            self._fail(not_stored(f"{identity} already has {RECEIPTS_MAX} receipts"))
        elif function is None:
            self._fail(not_stored(f"the option messages of {identity} has no message {name}"))
        else:
            received = Message(message.get("args"), self._sender)
            try:
                return self._kind.edit_of(_as_change(function, received))(content)
            except Exception as error:
                if not self._kind.is_in_memory:  # run_jobs raises it
                    logger.exception("the message %s to %s has failed", name, identity)
                self._fail(error)
                self._refusal["isHandlerError"] = True
        return None

    def _fail(self, error: Exception) -> None:
        self.error = error
        self._refusal = {"failure": text_of(error)}

    def _forget(self, content: Content) -> Content:
        forgotten = {message["t"] for message in self._messages}
        header = content.header.draft()
        header.receipts = tuple(token for token in header.receipts if token not in forgotten)
        header.floor = max(header.floor, *(message.get("stamp", 0) for message in self._messages))
        self._applied = len(self._messages)
        return content._replace(header=header)


def _as_change(function: Callable[..., object], message: Message) -> Callable[..., object]:
    return lambda value, key: function(value, key, message)
