"""The actions and variants for migrate, for the fields of the initial value, and for list.

shapes.js has the same names.
"""

import uuid
from collections.abc import Callable
from typing import Any

from berth_state import State

from session import Action, Order, Session, Target, Variant

Step = Callable[[Any], object]


def migrating(migrate: Step | list[Step]) -> Variant:
    return lambda session, _: session.options.update(migrate=migrate)


def appends(item: object) -> Step:
    return lambda cart: cart["items"].append(item)


def add_link(cart: Any) -> None:
    cart["link"] = cart.get("link") or str(uuid.uuid4())


def add_colors(cart: Any) -> None:
    for item in cart["items"]:
        item.setdefault("color", "red")


def rename_goods(cart: Any) -> None:
    if "goods" in cart:
        cart["items"] = cart.pop("goods")


def scale(cart: Any) -> None:
    cart["items"][0] *= 100


def with_limit(session: Session, _: Target) -> None:
    session.initial = {"items": [], "limit": 100, "coupon": "new"}


def shorten(cart: Any) -> None:
    del cart["items"][0]


def list_entries(order: Order) -> Any:
    async def collect() -> object:
        return [entry async for entry in order.state.list()]

    return list(order.state.list()) if isinstance(order.state, State) else collect()


VARIANTS: dict[str, Variant] = {
    "one-step": migrating([appends("first")]),
    "two-steps": migrating([appends("first"), appends("second")]),
    "step-adds-link": migrating([add_link]),
    "step-renames": migrating([lambda cart: None if "items" in cart else rename_goods(cart)]),
    "step-reducer": migrating([appends("first"), lambda cart: {**cart, "limit": 10}]),
    "step-set": migrating([appends({1})]),
    "function-adds-link": migrating(add_link),
    "function-adds-colors": migrating(add_colors),
    "function-appends": migrating(appends("again")),
    "function-renames": migrating(rename_goods),
    "function-scales": migrating(scale),
    "with-limit": with_limit,
}

ACTIONS: dict[str, Action] = {
    "removeField": lambda order: order.state.update(order.headers, dict.clear),
    "shorten": lambda order: order.state.update(order.headers, shorten),
    "list": list_entries,
}
