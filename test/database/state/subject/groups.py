"""The actions and variants of the rows for group_commit. groups.js has the same names."""

import asyncio
from contextvars import ContextVar
from typing import Any

from berth_state import AsyncState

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


async def open_as_tenant(order: Order) -> None:
    """Opens a State for the argument's kind, and adds to it, all in a tenant's context."""
    kind = order.arg
    tenant.set(kind)
    state = await AsyncState[Any].open(order.pool, kind, order.initial, **order.options)
    await add(order._replace(state=state), f"{kind}/1", "a")


async def tenants(session: Session, target: Target) -> None:
    """The pool prepares each connection for the caller's tenant, as it might with a role."""

    async def set_tenant(connection: Any) -> None:
        await connection.execute("SELECT set_config('app.tenant', $1, false)", tenant.get())

    session.pool = await create_pool(target, setup=set_tenant)


ACTIONS: dict[str, Action] = {"addToAll": add_to_all, "openAsTenant": open_as_tenant}

VARIANTS: dict[str, Variant] = {"tenants": tenants}
