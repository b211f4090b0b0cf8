"""Notices that the table has lost commits, as after a failover or a restore.

It compares rows with what the database has confirmed: when a row is loaded again, and when the
agent asks, every few seconds. berth's docs/internals/failover.md has the design.
"""

import math
import threading
from collections.abc import Generator
from contextlib import suppress
from contextvars import Context
from typing import Literal

from ._agent import Agent, Ask
from ._copies import Copies
from ._error import StateError, not_stored, text_of
from ._link import Frame
from ._own_table import OwnTable, read_from_primary, read_versions
from ._owner import Owner
from ._sql import Stored
from ._steps import Query, Result, Steps
from ._table import PROBE, Copy
from ._witnesses import Witness, Witnesses

# The calls of the agent that History.serve handles.
HISTORY_OPS = ("history", "probe")

# Limits the keys that wait for the agent's next check.
LOST_MAX = 20_000

CopySteps = Generator[Query | Ask, Result, Copy]


class History:
    def __init__(self, own: OwnTable, agent: Agent, copies: Copies) -> None:
        self.is_failing = False  # the latest load, write or probe has failed
        self._own = own
        self._agent = agent
        self._copies = copies
        self._witnesses = Witnesses()
        # The state of each active key that has had a header. Other rows' writes rely on it, so
        # under the same epoch, the key's version must never stand for another state. It outlasts
        # the key's copy.
        self._promised: dict[str, Witness] = {}
        copies.end_with(self._promised)
        self._guard = threading.Lock()
        self._has_gone_back = False
        self._lost: set[str] = set()  # the keys whose confirmed writes are gone

    def record_load(self, owner: Owner, copy: Copy) -> Generator[Query | Ask, Result, None]:
        """Follows each load. It raises if the key must not continue under its epoch."""
        promised = self._promised_by(owner)
        earlier = promised or self._witnesses.find(owner.identity)
        if earlier and _loss_of(earlier, Stored(copy.epoch, copy.version)) == "write":
            with suppress(StateError):  # a failure must not fail the load
                yield from self._prove(earlier, None)
            # An agent of 0.15.0 cannot release the key, but passes on no commit either.
            if promised and (yield from self._agent.release(owner)):
                raise not_stored(
                    f"the database has lost a confirmed write of {owner.identity}, "
                    "so the key gets a new epoch"
                )
        self._record(owner.identity, copy)

    def follow_write(self, owner: Owner, copy: Copy, write: CopySteps) -> CopySteps:
        """Runs the steps that write on top of a copy."""
        try:
            written = yield from write
        except StateError:
            self.is_failing = True
            if self._agent.exists:  # the copy is dropped, and the next load must be compared to it
                context = self._own.context_of_caller()
                self._witnesses.keep(_witness_of(owner.identity, copy, context))
            raise
        self._record(owner.identity, written)
        return written

    def _record(self, identity: str, copy: Copy) -> None:
        self.is_failing = False
        if not self._agent.exists:
            return
        witness = _witness_of(identity, copy, self._own.context_of_caller())
        self._witnesses.add(witness)
        has_header = not copy.header.is_empty()
        if identity in self._promised or (has_header and self._copies.is_taken(identity)):
            self._promised[identity] = witness._replace(context=None)

    def commit_of(self, owner: Owner) -> dict[str, str] | None:
        """Returns the state of a key's row with a header, for the agent."""
        promised = self._promised_by(owner)
        if not promised or not self._own.id:
            return None
        numbers = {"epoch": str(promised.epoch), "version": str(promised.version)}
        return {"table": self._own.id, "row": owner.identity, **numbers}

    def serve(self, op: str) -> Steps[Frame]:
        """Handles one of HISTORY_OPS. It raises no StateError, or an outage would fill the log."""
        try:
            if op == "history":
                return (yield from self._check())
            yield PROBE._replace(context=self._own.context)
        except StateError as error:
            return {"error": text_of(error)}
        self.is_failing = False
        return {}

    def _check(self) -> Steps[Frame]:
        """Looks for the witnesses. After a loss, it releases each key that is ahead of its row."""
        yield from self._check_witnesses()
        if not self._has_gone_back:
            return {}
        loaded = {name: _witness_of(name, copy) for name, copy in self._copies.all()}
        loaded |= self._promised.copy()
        rows = yield from read_versions(list(loaded), self._own.context)
        for identity, witness in loaded.items():
            stored = rows.get(identity)
            if stored is None or _loss_of(witness, stored):  # without its row, a key cannot write
                self._name(witness, stored)
                self._copies.drop(identity)
                self._agent.release_soon(Owner(identity, witness.epoch))
        with self._guard:
            lost, self._lost, self._has_gone_back = self._lost, set(), False
        return {"hasGoneBack": True, "keys": list(lost)}

    def _check_witnesses(self) -> Steps[None]:
        witnesses = self._witnesses.latest_first()
        # An idle process sends no statement, so that a database which sleeps without them can.
        has_news = any(witness.checked_at == math.inf for witness in witnesses)
        if not witnesses or (self._copies.is_empty() and not has_news):
            return
        rows = yield from read_versions([w.identity for w in witnesses], self._own.context)
        suspects = [w for w in witnesses if _loss_of(w, rows.get(w.identity))]
        # The read may have reached a replica, or another tenant's table.
        is_lost = False
        if suspects:
            context = self._own.context if suspects[0].context is None else suspects[0].context
            is_lost = yield from self._prove(suspects[0], context)
        for witness in suspects:
            stored = rows.pop(witness.identity, None)
            if is_lost:
                self._name(witness, stored)
        self._witnesses.settle(witnesses, rows)

    def _prove(self, witness: Witness, context: Context | None) -> Steps[bool]:
        """Asks the primary whether it lacks a confirmed state, and records a loss.

        A table that is being reloaded from a dump, or has been replaced, lacks its ID too. That is
        no loss, and the claims report it.
        """
        if not (yield from self._own.is_reached(context)):
            return False
        stored, _ = yield from read_from_primary(witness.identity, context)
        if not _loss_of(witness, stored):
            return False
        self._name(witness, stored)
        self._has_gone_back = True
        return True

    def _name(self, witness: Witness, stored: Stored | None) -> None:
        with self._guard:
            if _loss_of(witness, stored) == "write" and len(self._lost) < LOST_MAX:
                self._lost.add(witness.identity.partition("/")[2])

    def _promised_by(self, owner: Owner) -> Witness | None:
        promised = self._promised.get(owner.identity)
        return promised if promised and promised.epoch == owner.epoch else None


def _witness_of(identity: str, copy: Copy, context: Context | None = None) -> Witness:
    is_purgeable = copy.text is None and not (copy.header.texts or copy.header.delivery_records)
    return Witness(identity, copy.epoch, copy.version, is_purgeable, context)


def _loss_of(witness: Witness, stored: Stored | None) -> Literal["write", "claim"] | None:
    """Returns what a row lacks of a confirmed state, if anything."""
    if witness.is_purgeable and (stored is None or stored.epoch > witness.epoch):
        return None
    if stored is None or stored.version < witness.version:
        return "write"
    return "claim" if stored.epoch < witness.epoch else None
