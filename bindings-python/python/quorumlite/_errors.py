"""The exceptions of quorumlite, in the hierarchy of PEP 249."""

import builtins

from ._standard import standard


class Error(standard.Error):
    """The base class of all quorumlite exceptions.

    ``str(error)`` explains the problem and its fix, and may change between versions. Programs
    should use the class and the attributes. Each class of PEP 249 derives from the class of the
    same name in ``sqlite3``.
    """

    kind: str
    """The category of the error, the same in every language: ``Sql``, ``Constraint``,
    ``Conflict``, ``AlreadyCommitted``, ``Unavailable``, ``Timeout``, ``Busy``, ``Config``,
    ``Corruption``, ``Closed``, ``Forbidden``."""

    code: str
    """A stable code, such as ``SQLITE_CONSTRAINT_UNIQUE`` or ``NO_LEADER``."""

    retryable: bool
    """Whether the same call can safely be repeated, and may then succeed."""

    maybe_applied: bool
    """Whether the failed write, or a part of it, was or may still be applied. Repeat it only with
    an idempotency key, or after checking the data."""

    leader: str | None
    """The id of the leader, if known."""

    sqlite_code: int | None
    """SQLite's extended result code, where SQLite failed."""

    def __init__(
        self,
        message: str = "",
        *,
        kind: str = "",
        code: str = "",
        retryable: bool = False,
        maybe_applied: bool = False,
        leader: str | None = None,
        sqlite_code: int | None = None,
    ) -> None:
        super().__init__(message)
        self.kind = kind
        self.code = code
        self.retryable = retryable
        self.maybe_applied = maybe_applied
        self.leader = leader
        self.sqlite_code = sqlite_code


class InterfaceError(Error, standard.InterfaceError):
    """The API was misused, for example by using a node after ``os.fork()``."""


class ClosedError(InterfaceError):
    """The node is closed: open its directory again."""


class DatabaseError(Error, standard.DatabaseError):
    """An error of the database or its cluster."""


class AlreadyCommittedError(DatabaseError):
    """An earlier attempt with the same idempotency key has committed: treat the call as done."""


class OperationalError(DatabaseError, standard.OperationalError):
    """The operation failed for reasons outside the program's control."""


class ConflictError(OperationalError):
    """A concurrent write conflicted with the transaction: retry it."""


class UnavailableError(OperationalError):
    """There is no leader or no quorum now, or this node has stopped: retry later."""


class TimeoutError(OperationalError, builtins.TimeoutError):
    """The deadline passed; ``maybe_applied`` says whether a write may still be applied."""


class BusyError(OperationalError):
    """The database is locked, or a limit was reached: back off, or send less at once."""


class ProgrammingError(DatabaseError, standard.ProgrammingError):
    """The SQL is wrong or failed while it ran: fix the statement."""


class ConfigError(ProgrammingError, ValueError):
    """An option is wrong, or options contradict each other."""


class IntegrityError(DatabaseError, standard.IntegrityError):
    """A UNIQUE, NOT NULL, CHECK, FOREIGN KEY or similar constraint refused the write."""


class DataError(DatabaseError, standard.DataError):
    """A value cannot be processed."""


class InternalError(DatabaseError, standard.InternalError):
    """An unexpected internal failure."""


class CorruptionError(InternalError):
    """Data on disk is damaged: restore this node from the others."""


class NotSupportedError(DatabaseError, standard.NotSupportedError):
    """The operation is not supported."""


class ForbiddenError(NotSupportedError):
    """The statement is not allowed in this call, or the peer is not authorized."""


# Native code looks the classes up here, and makes exceptions without calling `__init__`
# (src/errors.rs): what is set there must be set by both.
_BY_KIND: dict[str, type[Error]] = {
    "Sql": ProgrammingError,
    "Constraint": IntegrityError,
    "Conflict": ConflictError,
    "AlreadyCommitted": AlreadyCommittedError,
    "Unavailable": UnavailableError,
    "Timeout": TimeoutError,
    "Busy": BusyError,
    "Config": ConfigError,
    "Corruption": CorruptionError,
    "Closed": ClosedError,
    "Forbidden": ForbiddenError,
    # These two arise in the binding itself.
    "Interface": InterfaceError,
    "Internal": InternalError,
}

# Display and pickle the classes under their public names.
for _cls in (Error, DataError, DatabaseError, NotSupportedError, OperationalError):
    _cls.__module__ = "quorumlite"
for _cls in _BY_KIND.values():
    _cls.__module__ = "quorumlite"
