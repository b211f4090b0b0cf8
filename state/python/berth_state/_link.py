"""One connection to berth agent, with calls in both directions.

berth's docs/internals/link.md describes the protocol. A Link has no thread of its own: a State
calls receive from a thread, and an AsyncState from its event loop.
"""

import itertools
import os
import socket
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from ._envelope import parse_envelope, print_envelope
from ._error import StateError, text_of
from ._limits import TIMEOUT_SECONDS
from ._log import logger
from ._policy import requested_delay_of

# A frame is one line of JSON. With "op", it is a call with the number "n". Without "op", it is the
# reply to the other side's call with that number.
Frame = dict[str, Any]

CLOSED: Frame = {"error": "the link to the agent has closed"}


class Request:
    """A call that the agent has made to the State. It must get exactly one reply."""

    def __init__(self, frame: Frame, reply: Callable[[Frame], None]) -> None:
        self.frame = frame
        self.reply = reply
        # Is called if the agent tells the State to stop this call, or if the link closes.
        self.on_stop: Callable[[], object] = lambda: None
        self.is_stopped = False
        self.is_handler_error = False  # true while an error would come from the user's function

    def stop(self) -> None:
        self.is_stopped = True
        self.on_stop()

    def log_failure(self) -> None:
        """Logs the exception that is being handled, unless the call was told to stop."""
        if not self.is_stopped:
            op, key = self.frame["op"], self.frame.get("key")
            logger.exception("the agent's call %s for the key %s has failed", op, key)

    def fail(self, error: BaseException) -> None:
        reply = {"error": text_of(error), "isHandlerError": self.is_handler_error}
        missing_row = error.missing_row if isinstance(error, StateError) else None
        self.reply(reply | {"retryAfterMs": requested_delay_of(error), "missingRow": missing_row})


class Link:
    def __init__(self, url: str, hello: Frame, handle: Callable[["Link", Request], None]) -> None:
        """Connects to the agent, which is on loopback, so that takes no noticeable time.

        handle gets the agent's calls. It must not block, because no frame is read meanwhile.
        """
        address = urlsplit(url)
        self.socket = socket.create_connection(
            (address.hostname, address.port or 0), TIMEOUT_SECONDS
        )
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.on_close: Callable[[], object] = lambda: None
        self.reader: threading.Thread | None = None  # the native thread that calls receive, if any

        self.right = "none"  # the right to serve: "none", "lent" or "own"
        # The higher of these two is the highest epoch that has ended. The first comes from the
        # reply to "serve", and the second from the agent's calls "ended". Different threads write
        # them, so a single field would need a lock.
        self.ended_before_right = 0
        self.ended_since = 0

        self._handle = handle
        self._pid = os.getpid()
        self.is_closed = False
        self._sending = threading.Lock()
        self._unread = b""
        self._numbers = itertools.count(1)
        self._awaited: dict[int, Callable[[Frame], None]] = {}  # calls that wait for a reply
        self._running: dict[int, Request] = {}
        self._send(hello | {"pid": self._pid, "secret": address.path[1:]})

    @property
    def is_open(self) -> bool:
        """Is false in the child of a fork too, because the link still belongs to the parent."""
        return not self.is_closed and self._pid == os.getpid()

    def call(self, frame: Frame, on_reply: Callable[[Frame], None]) -> None:
        """Sends a call, and later passes its reply, which may be an error, to on_reply.

        There is no timeout here, because the agent limits the time of each call.
        """
        n = next(self._numbers)
        self._awaited[n] = on_reply
        self._send(frame | {"n": n})
        if self.is_closed:
            self._deliver(n, CLOSED)

    def tell(self, frame: Frame) -> None:
        """Sends a call that has no reply."""
        if self.is_open:
            self._send(frame)

    def receive(self) -> None:
        """Waits for some frames, and handles them."""
        try:
            self._receive()
        except BaseException:
            self.close()  # the reader ends, so each call on the link would wait for ever
            raise

    def _receive(self) -> None:
        try:
            data = self.socket.recv(1 << 16)
        except TimeoutError:
            return  # the socket's timeout is only for sending; an idle link is fine
        except OSError:
            data = b""
        if not data:
            self.close()
            return
        *lines, self._unread = (self._unread + data).split(b"\n")
        for line in lines:
            self._dispatch(parse_envelope(line.decode()))

    def close(self) -> None:
        was_open, self.is_closed = self.is_open, True
        if not was_open:
            if self._pid != os.getpid():
                self.socket.close()  # unlike shutdown, this leaves the parent's link open
            return
        self.on_close()
        with suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)  # wakes the thread that receives
        self.socket.close()
        for n in list(self._awaited):
            self._deliver(n, CLOSED)
        for request in list(self._running.values()):
            request.stop()

    def _dispatch(self, frame: Frame) -> None:
        n = frame["n"]
        if "op" not in frame:
            self._deliver(n, frame)
        elif frame["op"] != "stop":
            self._start(n, frame)
        elif request := self._running.get(n):
            request.stop()

    def _start(self, n: int, frame: Frame) -> None:
        def reply(fields: Frame) -> None:
            if self._running.pop(n, None):
                self._send(fields | {"n": n})

        request = self._running[n] = Request(frame, reply)
        try:
            self._handle(self, request)
        except Exception as error:
            request.fail(error)

    def _deliver(self, n: int, reply: Frame) -> None:
        if on_reply := self._awaited.pop(n, None):
            on_reply(reply)

    def _send(self, frame: Frame) -> None:
        line = print_envelope(frame).encode() + b"\n"
        try:
            with self._sending:
                self.socket.sendall(line)
        except OSError:
            self.close()
