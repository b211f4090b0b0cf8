"""The pools, connections and options with which the rows of the table can open a State."""

import json
from typing import Any

import psycopg.adapt
import psycopg2.extensions
import pymysql.cursors
from berth_state import _registry
from berth_state.testing import memory

from session import Session, Target, Variant, connector, create_pool

TEXT_OID = 25


async def one_connection(session: Session, target: Target) -> None:
    session.pool = await create_pool(target, max_size=1)


async def no_autocommit(session: Session, target: Target) -> None:
    session.pool = await create_pool(target, setup=lambda db: db.execute("BEGIN"))


def unusual_settings(session: Session, target: Target) -> None:
    settings: dict[str, Any] = {}
    if target.driver == "pymysql":
        settings.update(charset="latin1", cursorclass=pymysql.cursors.DictCursor)

    def connect() -> Any:
        connection = connector(target, **settings)()
        connection.cursor().execute("SELECT 1")  # begins a transaction
        return connection

    session.pool = connect


def kept_connection(session: Session, target: Target, **settings: Any) -> None:
    """The application keeps using the last connection, as with Django's connection.connect()."""

    def connect() -> Any:
        session.notes["kept"] = connector(target, **settings)()
        return session.notes["kept"]

    session.pool = connect


def own_tcp_timeout(session: Session, target: Target) -> None:
    if target.driver == "pymysql":
        kept_connection(session, target, read_timeout=60)
    else:
        kept_connection(session, target, tcp_user_timeout=60_000)


def query_timeout(session: Session, target: Target) -> None:
    session.pool = connector(target, read_timeout=5)


def rejects_settings(session: Session, target: Target) -> None:
    class Cursor(pymysql.cursors.Cursor):
        def execute(self, query: str, args: object = None) -> int:
            if query.startswith("SET SESSION"):
                raise pymysql.OperationalError(f"no settings for {target.table}")
            return super().execute(query, args)

    session.pool = connector(target, read_timeout=5, cursorclass=Cursor)


class Latin1Loader(psycopg.adapt.Loader):
    def load(self, data: Any) -> str:
        return bytes(data).decode("latin-1")


def own_decoder(session: Session, target: Target) -> None:
    """The application decodes its texts as Latin-1."""

    def connect() -> Any:
        connection = connector(target)()
        if target.driver == "pymysql":
            blob = pymysql.FIELD_TYPE.BLOB
            connection.decoders = {blob: lambda data: data.decode("latin-1")}
        elif target.driver == "psycopg":
            connection.adapters.register_loader("text", Latin1Loader)
        else:
            extensions: Any = psycopg2.extensions
            caster = extensions.new_type(
                (TEXT_OID,), "LATIN1", lambda text, _: text and text.encode().decode("latin-1")
            )
            extensions.register_type(caster, connection)
        return connection

    session.pool = connect


class TrimmingDumper(psycopg.adapt.Dumper):
    def dump(self, obj: str) -> bytes:
        return obj.strip().encode()


def own_encoder(session: Session, target: Target) -> None:
    """The application trims its texts, which would give two keys one row."""

    def connect() -> Any:
        connection = connector(target)()
        connection.adapters.register_dumper(str, TrimmingDumper)
        return connection

    session.pool = connect


def scalar_rows(session: Session, target: Target) -> None:
    session.pool = connector(target, row_factory=lambda _: lambda values: values[0])


async def json_codec(session: Session, target: Target) -> None:
    """The recipe of asyncpg's manual for JSON columns."""

    async def init(connection: Any) -> None:
        for name in ("json", "jsonb"):
            await connection.set_type_codec(
                name, encoder=json.dumps, decoder=json.loads, schema="pg_catalog"
            )

    session.pool = await create_pool(target, init=init)


def pooled_connection(session: Session, target: Target) -> None:
    """Has the mark of psycopg_pool, which Debian 12 lacks."""

    def connect() -> Any:
        connection = connector(target)()
        connection._pool = object()
        return connection

    session.pool = connect


# The sessions of a row stand for several processes, so only these get the check of their tables.
same_process_tables: set[str] = set()


def add_table(kind: Any, table_id: str, add: Any = _registry.add_table) -> None:
    if kind.deadlines or kind.table in same_process_tables:
        add(kind, table_id)


_registry.add_table = add_table


def in_memory(session: Session, _: Target) -> None:
    session.pool = memory()


VARIANTS: dict[str, Variant] = {
    "one-connection": one_connection,
    "no-autocommit": no_autocommit,
    "unusual-settings": unusual_settings,
    "kept-connection": kept_connection,
    "own-tcp-timeout": own_tcp_timeout,
    "query-timeout": query_timeout,
    "rejects-settings": rejects_settings,
    "own-decoder": own_decoder,
    "own-encoder": own_encoder,
    "scalar-rows": scalar_rows,
    "json-codec": json_codec,
    "pooled-connection": pooled_connection,
    "same-process": lambda session, _: same_process_tables.add(session.table),
    "memory": in_memory,
}
