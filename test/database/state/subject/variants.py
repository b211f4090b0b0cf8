"""The pools, connections and options with which the rows of the table can open a State."""

from typing import Any

import pymysql.cursors

from session import Session, Target, Variant, connector, create_pool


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


def kept_connection(session: Session, target: Target) -> None:
    """The application keeps using the last connection, as with Django's connection.connect()."""

    def connect() -> Any:
        session.notes["kept"] = connector(target)()
        return session.notes["kept"]

    session.pool = connect


VARIANTS: dict[str, Variant] = {
    "one-connection": one_connection,
    "no-autocommit": no_autocommit,
    "unusual-settings": unusual_settings,
    "kept-connection": kept_connection,
}
