"""Maps quorumlite's exceptions to those that `sqlite3` raises."""

from __future__ import annotations

from .. import _errors as _own
from .._errors import (
    DatabaseError,
    DataError,
    Error,
    IntegrityError,
    InterfaceError,
    InternalError,
    OperationalError,
    ProgrammingError,
)
from .._standard import standard
from . import _constants as codes


class Warning(standard.Warning):  # noqa: A001
    """Part of PEP 249; nothing raises it."""


class MissingFeatureError(_own.ForbiddenError, OperationalError):
    """A refused feature of SQLite. Libraries probe for one by catching `OperationalError`."""


_MISSING = ("FORBIDDEN_ATTACH", "FORBIDDEN_FUNCTION", "FORBIDDEN_MODULE", "FORBIDDEN_TEMP")

# By SQLite's primary result codes.
_CLASSES: dict[int, type[Error]] = {
    **dict.fromkeys((codes.SQLITE_CONSTRAINT, codes.SQLITE_MISMATCH), IntegrityError),
    **dict.fromkeys((codes.SQLITE_INTERNAL, codes.SQLITE_NOTFOUND), InternalError),
    **dict.fromkeys(
        (
            codes.SQLITE_ERROR,
            codes.SQLITE_PERM,
            codes.SQLITE_ABORT,
            codes.SQLITE_BUSY,
            codes.SQLITE_LOCKED,
            codes.SQLITE_READONLY,
            codes.SQLITE_INTERRUPT,
            codes.SQLITE_IOERR,
            codes.SQLITE_FULL,
            codes.SQLITE_CANTOPEN,
            codes.SQLITE_PROTOCOL,
            codes.SQLITE_EMPTY,
            codes.SQLITE_SCHEMA,
        ),
        OperationalError,
    ),
    codes.SQLITE_TOOBIG: DataError,
    codes.SQLITE_MISUSE: InterfaceError,
}

# Misuse that the sqlite3 module detects itself.
_MISUSED = {
    "SQL_MULTIPLE_STATEMENTS": "You can only execute one statement at a time.",
    "SQL_PARAMETERS": None,
}

_LOCKED = "database is locked"
# SQLite's messages to which the core appends details. Libraries compare the whole text.
_EXACT = (
    _LOCKED,
    "database or disk is full",
    "FOREIGN KEY constraint failed",
    "string or blob too big",
    "too many SQL variables",
    "too many terms in compound SELECT",
)

# Other things have the same numbers; the codes come first, and the last one here wins.
_NAMES = {
    number: name for name, number in reversed(vars(codes).items()) if name.startswith("SQLITE_")
}


def _code_of(error: Error) -> int:
    """Map an error from outside SQLite to a SQLite code."""
    if error.code == "CANCELLED":
        return codes.SQLITE_INTERRUPT
    if error.kind == "Conflict":
        return codes.SQLITE_BUSY_SNAPSHOT
    if error.kind == "Config":
        return codes.SQLITE_CANTOPEN
    if error.kind == "Forbidden":
        return codes.SQLITE_AUTH
    # Programs retry on SQLITE_BUSY.
    return codes.SQLITE_BUSY if error.retryable else codes.SQLITE_ERROR


def closed() -> ProgrammingError:
    """Make the exception for whatever is done with a closed connection."""
    return ProgrammingError("Cannot operate on a closed database.", kind="Closed", code="CLOSED")


def translated(error: Error) -> Error:
    """Return the exception that `sqlite3` would raise, keeping quorumlite's details."""
    if error.kind == "Closed":
        return closed()
    message = str(error)
    if error.code in _MISUSED:
        made: type[Error] = ProgrammingError
        message = _MISUSED[error.code] or message
    elif error.sqlite_code is not None:
        made = _CLASSES.get(error.sqlite_code & 0xFF, DatabaseError)
    elif error.code in _MISSING:
        made = MissingFeatureError
    elif error.kind in ("Sql", "Config"):
        made = OperationalError
    else:
        made = type(error)
    # A finer class stays, but for ConfigError, which is a ProgrammingError.
    if message == str(error) and issubclass(type(error), made) and error.kind != "Config":
        result = error
    else:
        result = made(
            message,
            kind=error.kind,
            code=error.code,
            retryable=error.retryable,
            leader=error.leader,
            sqlite_code=error.sqlite_code,
        )
        result.__cause__ = error.__cause__
    if error.code not in _MISUSED:
        number = error.sqlite_code if error.sqlite_code is not None else _code_of(error)
        result.sqlite_errorcode = number
        result.sqlite_errorname = _NAMES.get(number, error.code)
    _move_details_to_note(result)
    return result


def _move_details_to_note(error: Error) -> None:
    """Leave only SQLite's own text in the message."""
    message, _, details = str(error).partition(": ")
    if error.kind == "Conflict" and message != _LOCKED:
        message, details = _LOCKED, str(error)
    # A trigger's message is the application's own.
    if details and message in _EXACT and error.code != "SQLITE_CONSTRAINT_TRIGGER":
        error.args = (message,)
        # Python 3.10 has no `add_note`.
        vars(error)["__notes__"] = [details]


def unsupported(what: str, advice: str) -> _own.NotSupportedError:
    """Make the exception for a part of `sqlite3` that is not there."""
    return _own.NotSupportedError(f"{what}: {advice}", kind="Forbidden", code="FORBIDDEN_STATEMENT")
