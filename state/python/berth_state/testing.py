"""Lets tests use a State or an AsyncState without a database and without an agent.

For example:

    carts = State(memory(), "cart", {"items": []})
    client.post("/carts/42", headers=headers_for("cart/42"))
"""

from urllib.parse import quote

from ._memory import TEST_EPOCH, Memory

__all__ = ["headers_for", "memory"]


def memory() -> Memory:
    """Returns an empty store, to pass in place of the pool or the function that connects.

    It takes only the headers of headers_for, so that it cannot reach production unnoticed.
    """
    return Memory()


def headers_for(identity: str) -> dict[str, str]:
    """Returns the headers of a request for a key, such as "cart/42"."""
    kind, _, key = identity.partition("/") if isinstance(identity, str) else ("", "", "")
    if not kind or not key:
        raise TypeError('invalid identity: pass a kind and a key, such as "cart/42"')
    return {"berth-identity": f"{kind}/{quote(key, safe='')}", "berth-epoch": str(TEST_EPOCH)}
