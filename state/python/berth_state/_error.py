"""The error of a call that has failed through no fault of its caller."""

ERROR_LENGTH_MAX = 2000


class StateError(Exception):
    """Fail the request. If may_be_stored is true, do not repeat or undo its change.

    may_be_stored is false only if the call has sent no write. Otherwise its change may be stored,
    now or later.

    has_moved is true if a watch or a read has ended only because its key has moved or was released.
    A new request reaches the next owner.
    """

    __module__ = "berth_state"  # the name in a traceback is the one to import

    may_be_stored = True
    has_moved = False
    missing_row: str | None = None  # for the agent: see _causes.py

    def __init__(self, *args: object, may_be_stored: bool = True, has_moved: bool = False) -> None:
        super().__init__(*args)
        self.may_be_stored = may_be_stored
        self.has_moved = has_moved


def not_stored(message: str, *, has_moved: bool = False) -> StateError:
    return StateError(message, may_be_stored=False, has_moved=has_moved)


def closed_error(kind: str) -> StateError:
    return not_stored(f"the State of {kind} is closed")


def copy_of(error: StateError, *, has_sent: bool = True) -> StateError:
    """Returns the error for one of several callers, which has_sent a part of the failed write.

    A shared exception would collect the traceback of each caller that raises it.
    """
    copy = StateError(*error.args, may_be_stored=error.may_be_stored and has_sent)
    copy.has_moved, copy.missing_row = error.has_moved, error.missing_row
    copy.__cause__ = error.__cause__
    return copy


def database_error(statement: str, cause: Exception, *, is_sent: bool) -> StateError:
    return StateError(
        f"the database has failed to {statement}: {reason_of(cause)}",
        may_be_stored=is_sent and statement == "write",
    )


def reason_of(cause: Exception) -> str:
    return str(cause).strip() or type(cause).__name__


def text_of(error: BaseException) -> str:
    """Describes an error for the agent."""
    return f"{type(error).__name__}: {error}"[:ERROR_LENGTH_MAX]


def class_of(value: object) -> str:
    """Names a class with its package, because many drivers have a Connection or a Pool."""
    package = value.__class__.__module__.partition(".")[0]
    name = value.__class__.__name__
    return name if package == "builtins" else f"{package}.{name}"
