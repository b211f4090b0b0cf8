"""Chooses the commits that _history.py looks for, as Go's sqlstate does.

A failover loses a database's last commits, and a pause follows those. So it is enough to keep the
last few commits of each short period.
"""

import math
import threading
import time
from collections import deque
from contextvars import Context
from typing import NamedTuple

from ._sql import Stored

PERIOD_SECONDS = 0.25
PER_PERIOD = 32
# Leaves room for the periods between two checks, and for the rows whose writes have failed.
WITNESSES_MAX = 1024
# How long a witness stays valid without a check. Its row may be deleted and purged meanwhile, which
# takes a day.
AGE_MAX_SECONDS = 3600


class Witness(NamedTuple):
    """A state of a row that the database has confirmed."""

    identity: str
    epoch: int
    version: int
    is_purgeable: bool  # it has nothing that a purge would keep, so its absence proves no loss
    context: Context | None = None  # by which a pool may have chosen a tenant's table
    checked_at: float = math.inf

    def is_valid(self) -> bool:
        return time.monotonic() - self.checked_at <= AGE_MAX_SECONDS


class Witnesses:
    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._period: deque[Witness] = deque(maxlen=PER_PERIOD)
        self._period_start = -math.inf
        self._kept: dict[str, Witness] = {}  # by identity, the oldest first

    def add(self, witness: Witness) -> None:
        """Records a commit that has just been confirmed."""
        now = time.monotonic()
        with self._guard:
            if now - self._period_start >= PERIOD_SECONDS:
                self._end_period()
                self._period_start = now
            self._period.append(witness)
            if witness.identity in self._kept:
                self._keep(witness)

    def keep(self, witness: Witness) -> None:
        """Records a witness that stays until the next check."""
        with self._guard:
            self._keep(witness)

    def _keep(self, witness: Witness) -> None:
        self._kept.pop(witness.identity, None)
        if len(self._kept) < WITNESSES_MAX:
            self._kept[witness.identity] = witness

    def _end_period(self) -> None:
        while self._period:
            self._keep(self._period.popleft())

    def find(self, identity: str) -> Witness | None:
        """Returns the latest witness of a row."""
        with self._guard:
            if kept := self._kept.get(identity):
                return kept if kept.is_valid() else None
            for witness in reversed(self._period):
                if witness.identity == identity:
                    return witness
        return None

    def latest_first(self) -> list[Witness]:
        """Returns the witnesses for a check."""
        with self._guard:
            self._end_period()
            self._kept = {name: kept for name, kept in self._kept.items() if kept.is_valid()}
            return list(reversed(self._kept.values()))

    def settle(self, checked: list[Witness], intact: dict[str, Stored]) -> None:
        """Ends a check. intact has the rows that lack nothing.

        Only the latest witnesses stay, for a failover that comes before any further commit. They
        take on what the check has found, so they follow their rows to other owners.
        """
        staying = 0
        with self._guard:
            for witness in checked:
                identity, stored = witness.identity, intact.get(witness.identity)
                if self._kept.get(identity) is not witness:
                    continue
                if stored is None or staying == PER_PERIOD:
                    del self._kept[identity]
                    continue
                staying += 1
                # The check reads no value.
                is_purgeable = witness.is_purgeable or stored != (witness.epoch, witness.version)
                self._kept[identity] = Witness(
                    identity, *stored, is_purgeable, checked_at=time.monotonic()
                )
