"""Says why keys share no statements.

Their rate under load is then lower, and nothing else shows it.
"""

from ._log import logger

POOL_REASON = "the pool has a hook, a tracer or a logger, or opens a connection for each statement"
TABLE_REASON = (
    "the table has a trigger, a further column or the like, "
    "the isolation level is not READ COMMITTED, or the catalog is not readable"
)


class UnsharedWarning:
    """Logs only the first reason."""

    def __init__(self, table: str) -> None:
        self._table = table
        self._is_logged = False

    def log(self, reason: str) -> None:
        if self._is_logged:
            return
        self._is_logged = True
        logger.warning(
            "the keys in the table %s share no statements, because %s. "
            "That lowers the rate of writes under load. Set group_commit=False to accept that, "
            'or see "Shared statements" in berth\'s docs/database.md',
            self._table,
            reason,
        )
