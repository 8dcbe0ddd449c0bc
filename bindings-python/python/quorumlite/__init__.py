"""Replicated SQLite inside your application.

    import quorumlite

    with quorumlite.open("data/n1") as node:
        node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT)")
        node.execute("INSERT INTO t(name) VALUES (?)", ["ann"])
        print(node.query("SELECT * FROM t")[0]["name"])

Start with ``open``, ``Database`` and ``Node``. ``quorumlite.aio`` has the same API for asyncio and
trio. Database errors derive from ``quorumlite.Error``. Timeouts are in seconds.

``quorumlite.dbapi2.connect`` opens the same database with Python's own ``sqlite3``.

A write that is interrupted, is cancelled or times out **may still be applied**.
"""

from abc import ABCMeta as _ABCMeta
from collections.abc import Sequence as _Sequence

from ._changes import Change, Commit
from ._directory import check, recover_lost_quorum, sign_out
from ._error_code import ErrorCode
from ._errors import (
    AlreadyCommittedError,
    BusyError,
    ClosedError,
    ConfigError,
    ConflictError,
    CorruptionError,
    DatabaseError,
    DataError,
    Error,
    ForbiddenError,
    IntegrityError,
    InterfaceError,
    InternalError,
    NotSupportedError,
    OperationalError,
    ProgrammingError,
    TimeoutError,
    UnavailableError,
)
from ._generated import (
    BackupFormat,
    BackupProgress,
    Backups,
    BackupSummary,
    CheckReport,
    Consistency,
    ContentHash,
    Event,
    FeedInfo,
    Finding,
    LockHolder,
    Member,
    MigrationProgress,
    Problem,
    Recovery,
    Restore,
    Rights,
    Role,
    ScriptSummary,
    SnapshotProgress,
    Status,
    TokenInfo,
    TransactionMode,
)
from ._logging import start_logging
from ._migrations import Migration, MigrationReport
from ._node import open
from ._quorumlite import Result, Row, Rows, TransactionResult, __version__
from ._results import ColumnInfo, OutboxRow, OutboxWrite, StatementInfo
from ._sync.database import Database
from ._sync.feed import Feed
from ._sync.lock import Lock
from ._sync.node import Node
from ._sync.outbox import Outbox
from ._sync.queue import QueuedWrite
from ._sync.session import Session
from ._sync.streams import EventStream, RowStream, Watch
from ._sync.transaction import Transaction
from ._tracing import StatementEvent
from ._types import Param, Params, Path, Statement, Value

# asyncio takes longer to import than the whole package.
lazy from . import aio
lazy from ._webhook import Webhook

__all__ = [
    "AlreadyCommittedError",
    "BackupFormat",
    "BackupProgress",
    "BackupSummary",
    "Backups",
    "BusyError",
    "Change",
    "CheckReport",
    "ClosedError",
    "ColumnInfo",
    "Commit",
    "ConfigError",
    "ConflictError",
    "Consistency",
    "ContentHash",
    "CorruptionError",
    "DataError",
    "Database",
    "DatabaseError",
    "Error",
    "ErrorCode",
    "Event",
    "EventStream",
    "Feed",
    "FeedInfo",
    "Finding",
    "ForbiddenError",
    "IntegrityError",
    "InterfaceError",
    "InternalError",
    "Lock",
    "LockHolder",
    "Member",
    "Migration",
    "MigrationProgress",
    "MigrationReport",
    "Node",
    "NotSupportedError",
    "OperationalError",
    "Outbox",
    "OutboxRow",
    "OutboxWrite",
    "Param",
    "Params",
    "Path",
    "Problem",
    "ProgrammingError",
    "QueuedWrite",
    "Recovery",
    "Restore",
    "Result",
    "Rights",
    "Role",
    "Row",
    "RowStream",
    "Rows",
    "ScriptSummary",
    "Session",
    "SnapshotProgress",
    "Statement",
    "StatementEvent",
    "StatementInfo",
    "Status",
    "TimeoutError",
    "TokenInfo",
    "Transaction",
    "TransactionMode",
    "TransactionResult",
    "UnavailableError",
    "Value",
    "Watch",
    "Webhook",
    "__version__",
    "aio",
    "check",
    "open",
    "recover_lost_quorum",
    "sign_out",
    "start_logging",
]

_Sequence.register(Row)


class _Matched(metaclass=_ABCMeta):  # noqa: B024
    """Makes ``match`` treat ``Rows`` as a sequence.

    ``Rows`` is not registered as a ``Sequence``, because polars would read it as a list of columns.
    """

    __abc_tpflags__ = 1 << 5  # Py_TPFLAGS_SEQUENCE


_Matched.register(Rows)
