"""Keeps on_deadline from overwriting a change that it has not seen.

on_deadline decides from one value, and stores its result later. Two rules protect the time between:

1. The key's other changes wait until its turn ends. Reads do not.               blocking
2. If the turn ends without a success, as when the agent says stop,
   its changes are refused. The agent then calls it again, with the new value.   guard

The callback's own calls must not wait. The headers that it gets identify them.
"""

import threading
import time
from collections.abc import Callable
from typing import Any

from ._change import Content, Edit, Text
from ._error import not_stored
from ._job import Canceled
from ._owner import Headers, Owner, header_of


class Turn:
    def __init__(self, owner: Owner, identity_header: str) -> None:
        self.owner = owner
        self.identity_header = identity_header
        self.began = time.monotonic()
        # The value as on_deadline knows it: after its last change, or before if that has failed.
        self.known: tuple[Text, ...] = ()
        self.is_refused = False
        self.canceled = Canceled()  # on_deadline was told to stop
        self.waiting: list[Callable[[], None]] = []  # with asyncio: what to do at the end, in order
        self.thread: threading.Thread | None = None  # with threads: the one that replies
        self._ended = threading.Event()

    @property
    def has_ended(self) -> bool:
        return self._ended.is_set()

    def end(self) -> None:
        self._ended.set()
        waiting, self.waiting = self.waiting, []
        for resume in waiting:
            resume()

    def stop(self) -> None:
        """Ends the turn, although on_deadline may still run."""
        if not self.has_ended:
            self.is_refused = True
            self.canceled.set()
            self.end()

    def wait(self, seconds: float | None = None) -> bool:
        """Blocks a thread, and reports whether the turn has ended."""
        return self._ended.wait(seconds)

    def guard(self, edit: Edit) -> Edit:
        """Rule 2. After a success, a task of on_deadline may store like one of a request."""
        is_own = not self.has_ended

        def guarded(content: Content) -> Content:
            identity, text = self.owner.identity, content.text
            if self.is_refused:
                raise not_stored(
                    "this call of on_deadline has failed or was told to stop, "
                    f"so {identity} may have changed"
                )
            # A write that had failed before the turn can still take effect during it.
            if is_own and text not in self.known:
                raise not_stored(f"{identity} has changed since on_deadline began")
            result = edit(content)
            self.known = (text, result.text)
            return result

        return guarded


class DeadlineLock:
    """Holds up the changes of a key while its on_deadline runs, which is called a turn.

    The lock belongs to one epoch of the key, so a hung on_deadline delays no later activation.
    """

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._turns: dict[Owner, Turn] = {}

    def begin(self, owner: Owner, identity_header: str) -> Turn:
        turn = Turn(owner, identity_header)
        with self._guard:
            if self.blocking(owner, None):
                raise not_stored(f"on_deadline of {owner.identity} is still running")
            self._turns[owner] = turn
        return turn

    def finish(self, turn: Turn) -> None:
        with self._guard:
            if self._turns.get(turn.owner) is turn:  # a stopped one may have a successor
                del self._turns[turn.owner]
        turn.end()

    def blocking(self, owner: Owner, own: Turn | None) -> Turn | None:
        """Returns the turn for which a change must wait, if its headers have the turn own."""
        turn = self._turns.get(owner)
        if turn is None or turn is own or turn.has_ended:
            return None
        return turn

    def running(self) -> list[Turn]:
        return list(self._turns.values())


class EpochOfTurn(str):
    """Carries a turn, also into a copy of the headers. A client can send only plain strings."""

    turn: Turn


class HeadersOfTurn(dict[str, str]):
    """What on_deadline gets. Like the headers of a request, it ignores the case of a name."""

    def __init__(self, turn: Turn) -> None:
        epoch = EpochOfTurn(turn.owner.epoch)
        epoch.turn = turn
        self["berth-identity"] = turn.identity_header
        self["berth-epoch"] = epoch

    def __getitem__(self, name: str) -> str:
        return super().__getitem__(name.lower())

    def get(self, name: Any, default: Any = None) -> Any:
        return super().get(name.lower(), default)


def turn_of(headers: Headers, owner: Owner) -> Turn | None:
    epoch = header_of(headers, "Berth-Epoch")
    if isinstance(epoch, EpochOfTurn) and epoch.turn.owner == owner:
        return epoch.turn
    return None


def is_in_turn(own: Turn | None) -> bool:
    """Reports whether a call with the turn own in its headers is part of that turn."""
    return own is not None and not own.has_ended
