"""The error of a call whose outcome is unknown."""


class StateError(Exception):
    """Fail the request. Its change may be stored, now or later, so do not repeat or undo it."""

    __module__ = "berth_state"  # the name in a traceback is the one to import


def database_error(statement: str, cause: Exception) -> StateError:
    reason = str(cause).strip() or type(cause).__name__
    return StateError(f"the database has failed to {statement}: {reason}")
