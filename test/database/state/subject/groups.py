"""The actions and variants of the rows for group_commit. groups.js has the same names."""

import asyncio
from contextvars import ContextVar
from typing import Any

import asyncpg

from session import Action, Order, Session, Target, Variant, create_pool

tenant = ContextVar("tenant", default="")


async def add(order: Order, identity: str, item: object) -> None:
    headers = order.headers | {"berth-identity": identity}
    await order.state.update(headers, lambda cart: cart["items"].append(item))


async def add_to_all(order: Order) -> list[str]:
    """Each call has its identity as its tenant. Returns the error of each call, or ""."""

    async def add_as_tenant(identity: str) -> str:
        tenant.set(identity)
        try:
            await add(order, identity, order.arg["item"])
        except Exception as error:
            note = " [may be stored]" if getattr(error, "may_be_stored", False) else ""
            return f"{type(error).__name__}: {error}{note}"
        return ""

    return await asyncio.gather(*map(add_as_tenant, order.arg["identities"]))


async def set_tenant(connection: Any) -> None:
    """Prepares a connection for the caller's tenant, as a pool might with search_path or a role."""
    await connection.fetch("SELECT set_config('app.tenant', $1, false)", tenant.get())


async def tenants(session: Session, target: Target) -> None:
    session.pool = await create_pool(target, setup=set_tenant)


class TenantPool:
    def __init__(self, pool: Any) -> None:
        self._pool = pool

    def __getattr__(self, name: str) -> Any:
        return getattr(self._pool, name)

    async def acquire(self, **options: object) -> Any:
        connection = await self._pool.acquire(**options)
        await set_tenant(connection)
        return connection


def tenants_in_wrapper(session: Session, _: Target) -> None:
    session.pool = TenantPool(session.pool)


class TenantConnection(asyncpg.Connection):  # type: ignore[misc] # asyncpg has no types
    async def execute(self, *arguments: object, **options: object) -> Any:
        await set_tenant(self)
        return await super().execute(*arguments, **options)


async def tenants_in_query(session: Session, target: Target) -> None:
    session.pool = await create_pool(target, connection_class=TenantConnection)


def tenants_in_driver(session: Session, _: Target) -> None:
    """Patches asyncpg itself, as a tracer does."""
    acquire = asyncpg.Pool.acquire

    async def acquire_as_tenant(pool: Any, **options: object) -> Any:
        connection = await acquire(pool, **options)
        if pool is session.pool:
            await set_tenant(connection)
        return connection

    asyncpg.Pool.acquire = acquire_as_tenant


async def connection_for_each_call(session: Session, target: Target) -> None:
    session.pool = await create_pool(target, max_queries=1)


async def query_logger(session: Session, target: Target) -> None:
    async def add_logger(connection: Any) -> None:
        if hasattr(connection, "add_query_logger"):
            connection.add_query_logger(repr)
        else:  # this asyncpg is older than 0.29, so it gets only the attribute
            asyncpg.Connection._query_loggers = {repr}

    session.pool = await create_pool(target, init=add_logger)


ACTIONS: dict[str, Action] = {"addToAll": add_to_all}

VARIANTS: dict[str, Variant] = {
    "tenants": tenants,
    "tenants-in-wrapper": tenants_in_wrapper,
    "tenants-in-query": tenants_in_query,
    "tenants-in-driver": tenants_in_driver,
    "connection-for-each-call": connection_for_each_call,
    "query-logger": query_logger,
}
