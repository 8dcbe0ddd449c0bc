"""The standard library's ``sqlite3``, with a ``connect`` that opens a node's database.

    from quorumlite import dbapi2 as sqlite3

    with sqlite3.connect("data/app") as connection:
        connection.execute("CREATE TABLE IF NOT EXISTS person(name TEXT)")
        connection.execute("INSERT INTO person VALUES (?)", ["ann"])

All other names are those of ``sqlite3``. See docs/reference/python.md.
"""

import sqlite3 as _sqlite3
import typing as _typing

from . import _driver

if not _typing.TYPE_CHECKING:
    from sqlite3.dbapi2 import *  # noqa: F403


def connect(  # noqa: D417
    database: _driver.Source,
    timeout: float = 5.0,
    detect_types: int = 0,
    isolation_level: str | None = "",
    check_same_thread: bool = True,
    factory: _typing.Any = _sqlite3.Connection,
    cached_statements: int = 128,
    uri: bool = False,
    **options: _typing.Any,
) -> _sqlite3.Connection:
    """Return a ``sqlite3.Connection`` whose commits are replicated.

    The arguments are those of ``sqlite3.connect``, apart from these two.

    Args:
        database: A directory, which is created if necessary; ``":memory:"``; a URL such as
            ``quorumlite:///data/n1?listen=127.0.0.1:7001&join=127.0.0.1:7002&secret=…``; or a
            node or ``Database`` of either API. All connections to one directory share a node,
            also across processes. It closes two seconds after the last of them.
        options: Those of ``quorumlite.open``, whose ``timeout`` is named ``node_timeout`` here,
            and whose ``database`` is named ``db``.
            ``consistency`` applies to this connection; the default is the node's level.
            ``transaction_mode="immediate"`` is short for ``isolation_level="IMMEDIATE"``.

    Raises:
        OperationalError: The node cannot be opened. The exception is also a ``quorumlite.Error``.
        NotSupportedError: This interpreter's SQLite cannot load extensions.
    """
    arguments = {
        "timeout": timeout,
        "detect_types": detect_types,
        "isolation_level": isolation_level,
        "check_same_thread": check_same_thread,
        "factory": factory,
        "cached_statements": cached_statements,
        "uri": uri,
    }
    if "autocommit" in options:
        arguments["autocommit"] = options.pop("autocommit")
    return _driver.connect(database, arguments, options)


if _typing.TYPE_CHECKING:
    # mypy keeps the first definition of `connect`, and Python the last.
    from sqlite3.dbapi2 import *  # type: ignore[assignment]  # noqa: F403
