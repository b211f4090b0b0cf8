"""Sets alarms at berth agent.

It speaks HTTP itself, because urllib would obey http_proxy, and has no form for asyncio. With
HTTP/1.0, a response is all that arrives until the agent closes the connection.
"""

import asyncio
import json
import os
import socket
from urllib.parse import urlsplit

from ._alarms import Wake
from ._error import StateError, not_stored, reason_of
from ._limits import TIMEOUT_SECONDS


class Agent:
    def __init__(self) -> None:
        url = urlsplit(os.environ.get("BERTH_ALARM_URL", ""))
        if not url.hostname or not url.port:
            raise TypeError("a deadline needs alarms: add --alarms to berth agent")
        self._address = (url.hostname, url.port)
        self._path = url.path or "/"

    def set_alarm(self, wake: Wake) -> None:
        try:
            with socket.create_connection(self._address, TIMEOUT_SECONDS) as connection:
                connection.sendall(self._request_for(wake))
                with connection.makefile("rb") as response:
                    _check(response.read())
        except OSError as error:
            raise _failure(wake, error) from error

    async def set_alarm_async(self, wake: Wake) -> None:
        try:
            _check(await asyncio.wait_for(self._exchange(wake), TIMEOUT_SECONDS))
        except (OSError, asyncio.TimeoutError) as error:
            raise _failure(wake, error) from error

    async def _exchange(self, wake: Wake) -> bytes:
        reader, writer = await asyncio.open_connection(*self._address)
        try:
            writer.write(self._request_for(wake))
            return await reader.read()
        finally:
            writer.close()

    def _request_for(self, wake: Wake) -> bytes:
        kind, _, key = wake.owner.identity.partition("/")
        body = json.dumps({"kind": kind, "key": key, "epoch": str(wake.owner.epoch), "at": wake.at})
        return f"POST {self._path} HTTP/1.0\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


def _check(response: bytes) -> None:
    head, _, body = response.decode(errors="replace").partition("\r\n\r\n")
    status = head.split()[1:2]
    if status != ["204"]:
        raise OSError(body.strip() or "the agent has not responded with status 204")


def _failure(wake: Wake, cause: Exception) -> StateError:
    return not_stored(f"cannot set the alarm of {wake.owner.identity}: {reason_of(cause)}")
