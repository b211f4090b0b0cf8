"""Makes the operating system end a connection whose host has vanished.

Nothing can interrupt a thread's statement. By Linux's defaults, the thread would wait about 15
minutes for a statement that the host has not acknowledged, and over 2 hours for the response to
any other. A host that is merely slow answers keepalives, so its statements may take any time.
"""

import socket
from contextlib import suppress

from ._limits import TIMEOUT_SECONDS

_SETTINGS = {
    # These end the connection after 4 s of silence and 3 keepalives without a response, 2 s apart.
    "TCP_KEEPIDLE": 4,
    "TCP_KEEPALIVE": 4,  # macOS's name for TCP_KEEPIDLE
    "TCP_KEEPINTVL": 2,
    "TCP_KEEPCNT": 3,
    # TCP sends no keepalives while it retransmits data. Only Linux has this limit for that case.
    "TCP_USER_TIMEOUT": TIMEOUT_SECONDS * 1000,
}
_OPTIONS = {
    getattr(socket, name): value for name, value in _SETTINGS.items() if hasattr(socket, name)
}


def limit_silence(connection: socket.socket) -> None:
    with suppress(OSError):  # a Unix socket has no such options, and its host cannot vanish
        if _has_own_settings(connection):
            return
        for option, value in _OPTIONS.items():
            connection.setsockopt(socket.IPPROTO_TCP, option, value)


def _has_own_settings(connection: socket.socket) -> bool:
    """The options depend on each other, so adding any would change the meaning of the others."""
    # libpq and PyMySQL turn keepalives on, unless the application has turned them off.
    if not connection.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE):
        return True
    with socket.socket() as unchanged:
        return _values_of(connection) != _values_of(unchanged)


def _values_of(connection: socket.socket) -> list[int]:
    return [connection.getsockopt(socket.IPPROTO_TCP, option) for option in _OPTIONS]
