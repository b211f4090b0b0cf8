"""Finds out whether code of the application runs when asyncpg takes or uses a connection.

Such code may choose a tenant from the request. A group would then put the rows of all its callers
into one table.
"""

from types import FunctionType
from typing import Any

_POOL_METHODS = ("acquire", "_acquire")
_CONNECTION_METHODS = ("execute", "fetch", "_execute", "_do_execute")


def may_depend_on_caller(pool: Any) -> bool:
    """Reports whether the pool has a hook, or it or its connections have a class of their own."""
    classes = (type(pool), getattr(pool, "_connection_class", object))
    is_plain = all(cls.__module__.startswith("asyncpg.") for cls in classes)
    return not is_plain or pool._setup is not None


def may_see_caller(pool: Any) -> bool:
    """Also reports a patch of asyncpg's own classes, as by a tracer."""
    if may_depend_on_caller(pool):
        return True
    if pool._max_queries == 1:  # each statement opens a connection, and so calls init
        return True
    is_pool_patched = _is_patched(type(pool), _POOL_METHODS)
    return is_pool_patched or _is_patched(pool._connection_class, _CONNECTION_METHODS)


def has_query_logger(connection: Any) -> bool:
    """A logger gets each statement, in its caller's context. They exist since asyncpg 0.29."""
    return bool(getattr(connection, "_query_loggers", None))


def _is_patched(cls: type, names: tuple[str, ...]) -> bool:
    # A wrapper can copy the name and the module of a function, but not its globals.
    for name in names:
        method = getattr(cls, name, None)
        if type(method) is not FunctionType or method.__globals__.get("__package__") != "asyncpg":
            return True
    return False
