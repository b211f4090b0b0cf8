"""What differs between psycopg 2, psycopg 3 and PyMySQL.

The application's settings for its own queries must not change what is stored. So each driver
bypasses those that convert texts or rows. It keeps the class of the cursors, which may trace them.
"""

import math
import socket
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from typing import Any

from ._error import class_of, database_error
from ._limits import TIMEOUT_SECONDS
from ._log import logger
from ._sql import (
    MYSQL,
    MYSQL_LOCK_TIMEOUTS,
    POSTGRES,
    READS,
    WRITE_ARGUMENTS,
    Stored,
    for_postgres,
    needed_rows,
    number_arguments,
)
from ._steps import Query, Result
from ._tcp import limit_silence

POSTGRES_IDLE = 0  # libpq's PQTRANS_IDLE
MYSQL_IN_TRANS = 1  # a flag of the server's status

ADVICE = "write def connect(): return psycopg.connect(url), or use psycopg2 or pymysql"


class Driver:
    """Has the defaults, which are those of PostgreSQL."""

    def __init__(self, table: str) -> None:
        self._table = table

    def prepare(self, connection: Any) -> None:
        connection.autocommit = True
        with socket.fromfd(connection.fileno(), socket.AF_INET, socket.SOCK_STREAM) as duplicate:
            limit_silence(duplicate)

    def execute(self, connection: Any, query: Query) -> Result:
        name, arguments = for_postgres(query.statement, query.arguments)
        return self._run(connection, name, arguments)

    def _run(self, connection: Any, name: str, arguments: tuple[Any, ...]) -> Result:
        with connection.cursor() as cursor:
            is_read = name in READS
            if is_read:
                self._reset_decoders(cursor)
            cursor.execute(self._sql_for(cursor, name, arguments), arguments)
            if not is_read:
                return Result(changed_rows=cursor.rowcount)
            # connect may have chosen dicts as the form of rows.
            rows = [tuple(r.values()) if isinstance(r, dict) else r for r in cursor.fetchall()]
            return Result(rows=rows)

    def is_in_transaction(self, connection: Any) -> bool:
        """Each driver has the status from the last response, so this costs no round trip."""
        return bool(connection.info.transaction_status != POSTGRES_IDLE)

    def socket_of(self, connection: Any) -> int:
        return int(connection.fileno())

    def _reset_decoders(self, cursor: Any) -> None:
        pass

    def _sql_for(self, cursor: Any, name: str, arguments: tuple[Any, ...]) -> str:
        return POSTGRES[name].format(table=self._table)


class Psycopg2(Driver):
    def _reset_decoders(self, cursor: Any) -> None:
        extensions = import_module("psycopg2.extensions")
        with suppress(TypeError):  # it takes no tracer's proxy for a cursor
            extensions.register_type(extensions.UNICODE, cursor)


class Psycopg3(Driver):
    def prepare(self, connection: Any) -> None:
        super().prepare(connection)
        default_dumper = import_module("psycopg.types.string").StrDumperUnknown
        connection.adapters.register_dumper(str, default_dumper)

    def _reset_decoders(self, cursor: Any) -> None:
        cursor.row_factory = import_module("psycopg.rows").tuple_row
        cursor.adapters.register_loader("text", import_module("psycopg.types.string").TextLoader)

    def _sql_for(self, cursor: Any, name: str, arguments: tuple[Any, ...]) -> str:
        sql = super()._sql_for(cursor, name, arguments)
        is_raw = any(base.__name__ == "RawCursor" for base in cursor.__class__.__mro__)
        return number_arguments(sql) if is_raw else sql


class PyMySQL(Driver):
    _has_warned = False

    def prepare(self, connection: Any) -> None:
        if not self._has_longer_timeout(connection):
            limit_silence(connection._sock)
        connection.autocommit(True)
        self._limit_waits_for_locks(connection)

    def execute(self, connection: Any, query: Query) -> Result:
        statement, arguments = query.statement, query.arguments
        if statement == "claim":
            identity, epoch, table_id = arguments
            if table_id:
                return self._run(connection, "checked_claim", (*arguments, epoch))
            return self._run(connection, statement, (identity, epoch, epoch))
        # In the write itself, the check of its causes would lock their rows, and messages in both
        # directions would deadlock. No failover can come between two statements on one connection.
        if needed := needed_rows(statement, arguments):
            read = self._run(connection, "versions", tuple(row["identity"] for row in needed))
            found = {name: Stored(int(epoch), int(version)) for name, epoch, version in read.rows}
            for row in needed:
                stored = found.get(row["identity"].encode())
                if not stored or not stored.has(row["epoch"], row["version"]):
                    return Result()
            arguments = arguments[:WRITE_ARGUMENTS]
        return self._run(connection, statement, arguments)

    def _run(self, connection: Any, name: str, arguments: tuple[Any, ...]) -> Result:
        arguments = tuple(a.encode().hex() if isinstance(a, str) else a for a in arguments)
        # Without decoders, a value arrives as bytes, and a number as a string.
        decoders, connection.decoders = connection.decoders, {}
        try:
            return super()._run(connection, name, arguments)
        finally:
            connection.decoders = decoders

    def is_in_transaction(self, connection: Any) -> bool:
        return bool(connection.server_status & MYSQL_IN_TRANS)

    def socket_of(self, connection: Any) -> int:
        return int(connection._sock.fileno())

    def _sql_for(self, cursor: Any, name: str, arguments: tuple[Any, ...]) -> str:
        listed = ", ".join(["UNHEX(%s)"] * len(arguments)) if name == "versions" else ""
        return MYSQL[name].format(table=self._table, arguments=listed)

    def _has_longer_timeout(self, connection: Any) -> bool:
        """Reports whether the application wants to wait longer than limit_silence would allow."""
        timeouts = (getattr(connection, name, None) for name in ("_read_timeout", "_write_timeout"))
        return any(seconds and seconds > TIMEOUT_SECONDS for seconds in timeouts)

    def _limit_waits_for_locks(self, connection: Any) -> None:
        """read_timeout only closes the socket, which a server that waits does not notice."""
        seconds = getattr(connection, "_read_timeout", None)
        if not seconds:
            return
        try:
            with connection.cursor() as cursor:
                cursor.execute(MYSQL_LOCK_TIMEOUTS.format(seconds=math.ceil(seconds)))
        except Exception as error:
            # A proxy may reject these settings, and the State works without them.
            if not self._has_warned:
                self._has_warned = True
                logger.warning(
                    "cannot set the lock timeouts, so a locked row can fill the server with "
                    "connections: set innodb_lock_wait_timeout to read_timeout there: %r",
                    error,
                )


DRIVERS: dict[str, type[Driver]] = {"psycopg2": Psycopg2, "psycopg": Psycopg3, "pymysql": PyMySQL}


def check_function(connect: object) -> None:
    if not callable(connect):
        raise TypeError(
            f"{class_of(connect)} is not supported: "
            f"pass a function, not a connection, a pool or a URL: {ADVICE}"
        )


def driver_of(connect: Callable[[], Any], table: str) -> Driver:
    """Also checks that each call of connect opens a connection."""
    try:
        first, second = connect(), connect()
    except Exception as error:
        raise database_error("connect", error, is_sent=False) from error
    if first is second:
        raise TypeError(f"connect must return a new connection each time: {ADVICE}")
    # psycopg_pool marks its connections, and does not replace one that its borrower closes.
    is_from_pool = getattr(first, "_pool", None) is not None
    close(first)
    close(second)
    if is_from_pool:
        raise TypeError(
            "connect takes its connections from a pool, which the State would drain: "
            "open new ones. In Django, pass "
            "lambda: connection.Database.connect(**connection.get_connection_params())"
        )

    for base in first.__class__.__mro__:
        package = base.__module__.partition(".")[0]
        if package in DRIVERS:
            return DRIVERS[package](table)
    raise TypeError(f"connect has returned a {class_of(first)}, which is not supported: {ADVICE}")


def close(connection: Any) -> None:
    with suppress(Exception):  # it may be broken, or None
        connection.close()
