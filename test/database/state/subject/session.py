"""What the actions and variants of all files work on."""

import importlib
import inspect
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import asyncpg


class Target(NamedTuple):
    """How a row wants a State to be opened."""

    driver: str
    port: int
    user: str
    table: str
    kind: str
    variant: str


@dataclass
class Session:
    """The types are Any, because many actions pass wrong ones on purpose."""

    pool: Any  # with threads, the function that connects
    table: str
    kind: str
    initial: Any
    options: dict[str, Any]
    state: Any = None
    notes: dict[str, Any] = field(default_factory=dict)  # what a variant keeps for its actions


class Order(NamedTuple):
    """A session, with the headers and the argument of one action."""

    pool: Any
    table: str
    kind: str
    initial: Any
    options: dict[str, Any]
    state: Any
    notes: dict[str, Any]
    headers: Any
    arg: Any


# With an AsyncState, both may return an awaitable.
Action = Callable[[Order], Any]
Variant = Callable[[Session, Target], Any]  # modifies a session before its State opens


def connector(target: Target, **settings: Any) -> Callable[[], Any]:
    """Each driver's connections begin without autocommit."""
    driver: Any = importlib.import_module(target.driver)
    settings.update(host="127.0.0.1", port=target.port, user=target.user)
    if target.driver == "pymysql":
        settings.update(database="test")
    else:
        settings.update(dbname="postgres", sslmode="disable", gssencmode="disable")
    return lambda: driver.connect(**settings)


async def create_pool(target: Target, **settings: Any) -> Any:
    url = f"postgres://{target.user}@127.0.0.1:{target.port}/postgres?sslmode=disable"
    url += f"&application_name={target.table}"  # lets a row find the connections
    return await asyncpg.create_pool(url, min_size=0, **settings)


def then(result: Any, use: Callable[[Any], Any]) -> Any:
    """Passes the result of a call to use, with either class."""

    async def await_and_use() -> Any:
        return await awaited(use(await result))

    return await_and_use() if inspect.isawaitable(result) else use(result)


async def awaited(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result
