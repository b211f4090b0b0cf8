"""Runs statements for threads, through psycopg 2, psycopg 3 or PyMySQL.

The connections are this module's own, and have autocommit. So each statement has committed when
it returns (rule 4), and no transaction of the application can roll it back.
"""

import os
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, TypeVar

from ._error import StateError, database_error
from ._sql import MYSQL, POSTGRES
from ._table import Query, Result, Steps

R = TypeVar("R")

# After that, the server or a firewall may have dropped the connection.
IDLE_SECONDS_MAX = 60

POSTGRES_IDLE = 0  # libpq's PQTRANS_IDLE
MYSQL_IN_TRANS = 1  # a flag of the server's status


class Database:
    def __init__(self, connect: Callable[[], Any], table: str) -> None:
        self._is_mysql = _driver_of(connect) == "pymysql"
        self._connect = connect
        self._table = table
        self._guard = threading.Lock()
        self._idle: deque[tuple[float, Any]] = deque()  # since when, oldest first
        self._pid = os.getpid()

    def run(self, steps: Steps[R]) -> R:
        """Runs the queries of a function of _table.py, and returns its result."""
        try:
            query = next(steps)
            while True:
                try:
                    result = self._run_query(query)
                except StateError as error:
                    query = steps.throw(error)
                else:
                    query = steps.send(result)
        except StopIteration as end:
            value: R = end.value
            return value

    def _run_query(self, query: Query) -> Result:
        """Never repeats a statement, because one that has failed may still take effect."""
        if query.delay:
            time.sleep(query.delay)
        connection = None
        try:
            connection = self._take_idle() or self._open()
            result = self._execute(connection, query)
            # Rule 4: connect may have handed out a connection that the application also uses.
            if self._is_in_transaction(connection):
                raise RuntimeError(
                    "the connection is in a transaction: "
                    "connect must return a new connection that nothing else uses, not Django's own"
                )
        except Exception as error:
            _close(connection)
            self._close_idle()  # after a restart of the database, each would fail one request
            raise database_error(query.statement, error) from error
        with self._guard:
            self._idle.append((time.monotonic(), connection))
        return result

    def _execute(self, connection: Any, query: Query) -> Result:
        statements, arguments = POSTGRES, query.arguments
        if self._is_mysql:
            statements = MYSQL
            arguments = tuple(a.encode().hex() if isinstance(a, str) else a for a in arguments)
        with connection.cursor() as cursor:
            cursor.execute(statements[query.statement].format(table=self._table), arguments)
            row = cursor.fetchone() if query.statement == "load" else None
            if isinstance(row, dict):  # connect has chosen that form of rows
                row = tuple(row.values())
            return Result(row, cursor.rowcount)

    def _is_in_transaction(self, connection: Any) -> bool:
        """Each driver has the status from the last response, so this costs no round trip."""
        if self._is_mysql:
            return bool(connection.server_status & MYSQL_IN_TRANS)
        return bool(connection.info.transaction_status != POSTGRES_IDLE)

    def _open(self) -> Any:
        connection = self._connect()
        connection.commit()  # connect may have run a statement, such as SET search_path
        if self._is_mysql:
            connection.autocommit(True)
        else:
            connection.autocommit = True
        return connection

    def _take_idle(self) -> Any:
        with self._guard:
            # After a fork, two processes on one connection would read each other's responses.
            if self._pid != os.getpid():
                self._pid = os.getpid()
                self._idle.clear()
            while self._idle and time.monotonic() - self._idle[0][0] > IDLE_SECONDS_MAX:
                _close(self._idle.popleft()[1])
            return self._idle.pop()[1] if self._idle else None

    def _close_idle(self) -> None:
        with self._guard:
            while self._idle:
                _close(self._idle.pop()[1])


def _driver_of(connect: Callable[[], Any]) -> str:
    """Returns the name of the driver, and checks that each call of connect opens a connection."""
    advice = "write def connect(): return psycopg.connect(url), or use psycopg2 or pymysql"
    if not callable(connect):
        raise TypeError(f"pass a function, not a connection, a pool or a URL: {advice}")
    try:
        first, second = connect(), connect()
    except Exception as error:
        raise database_error("connect", error) from error
    if first is second:
        raise TypeError(f"connect must return a new connection each time: {advice}")
    _close(first)
    _close(second)

    for base in first.__class__.__mro__:
        package = base.__module__.partition(".")[0]
        if package in ("psycopg", "psycopg2", "pymysql"):
            return str(package)
    raise TypeError(f"connect has returned a {first.__class__.__name__}: {advice}")


def _close(connection: Any) -> None:
    with suppress(Exception):  # it may be broken, or None
        connection.close()
