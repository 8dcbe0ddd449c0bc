"""`quorumlite` with the API of the standard library's `sqlite3`, and of PEP 249.

    from quorumlite import dbapi2 as sqlite3

    with sqlite3.connect("data/app") as connection:
        connection.execute("CREATE TABLE IF NOT EXISTS person(name TEXT)")
        connection.execute("INSERT INTO person VALUES (?)", ["ann"])

What differs: docs/python.md.
"""

import sys as _sys
from collections.abc import Callable as _Callable
from typing import TYPE_CHECKING as _TYPE_CHECKING
from typing import Any as _Any
from warnings import warn as _warn

from .._errors import DatabaseError as DatabaseError
from .._errors import DataError as DataError
from .._errors import Error as Error
from .._errors import IntegrityError as IntegrityError
from .._errors import InterfaceError as InterfaceError
from .._errors import InternalError as InternalError
from .._errors import NotSupportedError as NotSupportedError
from .._errors import OperationalError as OperationalError
from .._errors import ProgrammingError as ProgrammingError
from .._quorumlite import complete_statement as complete_statement
from .._quorumlite import (
    sqlite_version as sqlite_version,
)
from ._blob import (
    Blob as Blob,
)
from ._callbacks import enable_callback_tracebacks as enable_callback_tracebacks
from ._connection import Connection as Connection
from ._constants import *  # noqa: F403
from ._cursor import (
    Cursor as Cursor,
)
from ._errors import (
    Warning as Warning,  # noqa: A004
)
from ._executor import LEGACY_TRANSACTION_CONTROL as LEGACY_TRANSACTION_CONTROL
from ._row import (
    Row as Row,
)
from ._types import PARSE_COLNAMES as PARSE_COLNAMES
from ._types import PARSE_DECLTYPES as PARSE_DECLTYPES
from ._types import Binary as Binary
from ._types import Date as Date
from ._types import DateFromTicks as DateFromTicks
from ._types import PrepareProtocol as PrepareProtocol
from ._types import Time as Time
from ._types import TimeFromTicks as TimeFromTicks
from ._types import Timestamp as Timestamp
from ._types import TimestampFromTicks as TimestampFromTicks
from ._types import adapt as adapt
from ._types import adapters as adapters
from ._types import converters as converters
from ._types import register_adapter as register_adapter
from ._types import register_converter as register_converter

if _TYPE_CHECKING:
    from ._database import Database

apilevel = "2.0"
paramstyle = "qmark"
threadsafety = 3
"""Threads may share connections; pass ``check_same_thread=False``."""
sqlite_version_info = tuple(map(int, sqlite_version.split(".")))
version = "2.6.0"
"""The version of the `sqlite3` module that this one mirrors."""
version_info = (2, 6, 0)

# `from sqlite3 import dbapi2` is how some import it.
dbapi2 = _sys.modules[__name__]


def connect(
    database: "Database",
    timeout: float = 5.0,
    detect_types: int = 0,
    isolation_level: str | None = "",
    check_same_thread: bool = True,
    factory: _Callable[..., Connection] = Connection,
    cached_statements: int = 128,
    uri: bool = False,
    *,
    autocommit: bool | int = LEGACY_TRANSACTION_CONTROL,
    **options: _Any,
) -> Connection:
    """Connect to a database; the parameters are those of ``sqlite3.connect``.

    Args:
        database: A directory, which is made where there is none; ``":memory:"``; a URL such as
            ``quorumlite:///data/n1?listen=127.0.0.1:7001&join=127.0.0.1:7002&secret=…``; or a
            ``quorumlite.Node`` or ``AsyncNode``. All connections to one directory share a node,
            also across processes. It closes two seconds after the last of them.
        timeout: Seconds to wait for the write lock. It does not limit how long a statement runs.
        detect_types: ``PARSE_DECLTYPES``, ``PARSE_COLNAMES``, or both: what uses converters.
        isolation_level: How a transaction begins by itself before a statement that changes rows:
            ``""``, ``"DEFERRED"``, ``"IMMEDIATE"`` or ``"EXCLUSIVE"``; ``None``: not at all.
        check_same_thread: Whether other threads are refused.
        factory: Makes the connection.
        cached_statements: How many texts of statements it remembers.
        uri: Whether ``database`` may be a ``file:`` URI.
        autocommit: See ``Connection.autocommit``.
        options: Those of ``quorumlite.open``, and these of ``Node.session``: ``consistency``
            (``"acknowledged"`` by default, ``"session"`` on a dial-out replica),
            ``transaction_mode``, ``idle_timeout`` and
            ``total_timeout``. A URL may contain them too.
    """
    given = {
        name: value
        for name, value, default in (
            ("timeout", timeout, 5.0),
            ("detect_types", detect_types, 0),
            ("isolation_level", isolation_level, ""),
            ("check_same_thread", check_same_thread, True),
            ("cached_statements", cached_statements, 128),
            ("uri", uri, False),
            ("autocommit", autocommit, LEGACY_TRANSACTION_CONTROL),
        )
        if value is not default
    }
    # Pass only explicit arguments: the factory may accept fewer than Connection.
    return factory(database, **given, **options)


if not _TYPE_CHECKING and _sys.version_info < (3, 12):
    # Names that `sqlite3` removed in Python 3.12.

    def enable_shared_cache(enable: bool) -> None:
        """Do nothing: all connections to a directory share its node."""
        _warn("enable_shared_cache is deprecated: leave it out", DeprecationWarning, stacklevel=2)

    def __getattr__(name: str) -> _Any:
        if name != "OptimizedUnicode":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        _warn("OptimizedUnicode is deprecated: it is str", DeprecationWarning, stacklevel=2)
        return str
