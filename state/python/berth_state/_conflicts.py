"""Decides whether and when to repeat a statement that the database has rolled back."""

import random
import time

# Only these codes prove that the database has rolled the statement back, and that the statement can
# succeed later. After any other failure, such as a lost connection, it may still take effect.
POSTGRES_CONFLICTS = ("40001", "40P01")  # serialization failure, deadlock
MYSQL_CONFLICTS = (1213, 1020)  # deadlock, and MariaDB's "record has changed since last read"

# The longest wait before a repetition. It doubles each time.
BACKOFF_FIRST_SECONDS = 0.004
BACKOFF_MAX_SECONDS = 0.2

# A repetition needs this much time. A later one could time out, and then have an unknown outcome.
REPETITION_SECONDS = 1


class ConflictBackoff:
    """Paces the repetitions of one statement, which must finish by the monotonic time end."""

    def __init__(self, end: float) -> None:
        self._end = end
        self._longest = BACKOFF_FIRST_SECONDS

    def allows_repeating(self, error: Exception) -> bool:
        return _is_conflict(error) and time.monotonic() + REPETITION_SECONDS < self._end

    def next_seconds(self) -> float:
        """The wait is random, so that two statements in conflict do not meet again."""
        seconds = random.uniform(0, self._longest)
        self._longest = min(2 * self._longest, BACKOFF_MAX_SECONDS)
        return seconds


def _is_conflict(error: Exception) -> bool:
    sqlstate = getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
    mysql_code = error.args[0] if error.args else None
    return sqlstate in POSTGRES_CONFLICTS or mysql_code in MYSQL_CONFLICTS
