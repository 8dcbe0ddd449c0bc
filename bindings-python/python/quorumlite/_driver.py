"""Opens a node, and hands its database file over to ``sqlite3``."""

import _sqlite3
import os
import signal
import sqlite3
import threading
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, NamedTuple, TypeAlias
from urllib.parse import unquote, urlsplit

from . import _quorumlite
from ._async.database import AsyncDatabase
from ._errors import ConfigError, Error, NotSupportedError, OperationalError
from ._node import open, open_shared
from ._sync.database import Database

Source: TypeAlias = str | bytes | os.PathLike[str] | os.PathLike[bytes] | Database | AsyncDatabase
"""A directory, ``":memory:"``, a URL, or an open node or one of its databases."""

NODE_OPTIONS = frozenset(open.__annotations__) - {"dir", "return", "timeout", "consistency"}
"""The options that ``connect`` passes to ``open`` under the same name."""

_has_vfs = False


class OpenedUri(NamedTuple):
    """A ``file:`` URI whose node is already open."""

    node: Database
    query: str


class _Share:
    """Keeps a node open for one connection.

    It is registered as a SQL function, which SQLite releases right after it has closed the file.
    That works with any ``factory``, and also if a cursor outlives ``close()``.
    """

    def __init__(self, node: Database | AsyncDatabase, is_borrowed: bool) -> None:
        self.node, self._is_borrowed = node, is_borrowed

    def __call__(self) -> None:
        pass

    def __del__(self) -> None:
        if not self._is_borrowed and not self.node._native.forked:
            self.node._native.close().wait()


def connect(
    database: Source | OpenedUri, arguments: dict[str, Any], options: dict[str, Any]
) -> sqlite3.Connection:
    """Implement ``dbapi2.connect``. ``arguments`` are for ``sqlite3``, and ``options`` are ours."""
    query = ""
    try:
        if isinstance(database, OpenedUri):
            database, query = database
        elif not isinstance(database, (Database, AsyncDatabase)):
            database = os.fsdecode(database) or ":memory:"
            if database.startswith("quorumlite:"):
                options = _add_url_options(database, options)
                database = str(options.pop("dir"))
            elif arguments["uri"] and database.startswith("file:"):
                database, query = split_uri(database)
        consistency = options.pop("consistency", None)
        _apply_mode(arguments, options)
        share = _share(database, options)
        path, pragma = _quorumlite.driver_file(share.node._native, consistency)
    except ConfigError as error:
        # Programs that were written for sqlite3 expect this class.
        raise OperationalError(str(error), kind=error.kind, code=error.code) from None
    if not _has_vfs:
        _load_vfs()
    # The program's own handler may want the statement to continue.
    if (
        threading.current_thread() is threading.main_thread()
        and signal.getsignal(signal.SIGINT) is signal.default_int_handler
    ):
        _quorumlite.watch_ctrl_c()
    target = f"{Path(path).as_uri()}?{query}" if query else path
    connection: sqlite3.Connection = sqlite3.connect(target, **arguments)
    # Any other VFS ignores the PRAGMA, and would write without replication.
    if not sqlite3.Cursor(_unwrap(connection)).execute(pragma).fetchall():
        connection.close()
        raise _refused(f"SQLite has opened {path!r} without Quorumlite: remove vfs from the URI")
    connection.create_function("quorumlite_node", 0, share)
    return connection


def url_options(url: str) -> dict[str, Any]:
    """Return the options of ``connect`` that a ``quorumlite:`` URL has, and its ``dir``."""
    options = _quorumlite.parse_url(url)
    # In `sqlite3.connect`, `database` is the name of the first argument.
    return {"db" if name == "database" else name: value for name, value in options.items()}


def _add_url_options(url: str, options: dict[str, Any]) -> dict[str, Any]:
    from_url = url_options(url)
    for name, value in from_url.items():
        if _as_in_url(options.get(name)) not in (None, value):
            message = f"{name} has one value in the URL and another as an option: omit one"
            raise OperationalError(message, kind="Config", code="CONFIG_INVALID")
    return options | from_url


def _as_in_url(value: Any) -> Any:
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    return list(value) if isinstance(value, tuple) else value


def _unwrap(connection: Any) -> Any:
    """Return the real connection behind the proxies of tracers, such as OpenTelemetry's."""
    while hasattr(connection, "__wrapped__"):
        connection = connection.__wrapped__
    return connection


def split_uri(uri: str) -> tuple[str, str]:
    """Return the directory of a ``file:`` URI, and its parameters for SQLite."""
    if uri.startswith("file::memory:") or "mode=memory" in uri:
        return uri, ""
    parts = urlsplit(uri)
    name = unquote(parts.path, errors="surrogateescape")
    if {"mode=ro", "mode=rw"} & set(parts.query.split("&")) and not os.path.isdir(name):
        raise _refused(f"unable to open database file: there is no directory {name}")
    return name, parts.query


def _apply_mode(arguments: dict[str, Any], options: dict[str, Any]) -> None:
    mode = options.pop("transaction_mode", "deferred")
    if mode not in ("deferred", "immediate") or {"idle_timeout", "total_timeout"} & options.keys():
        raise _refused(
            'sqlite3 has the transaction modes "deferred" and "immediate", and no idle_timeout or '
            "total_timeout: use Database.session for the others"
        )
    if mode == "immediate" and arguments["isolation_level"] == "":
        arguments["isolation_level"] = "IMMEDIATE"


def _share(database: str | Database | AsyncDatabase, options: dict[str, Any]) -> _Share:
    if isinstance(database, str):
        timeout, name = options.pop("node_timeout", None), options.pop("db", None)
        return _Share(open_shared(database, timeout=timeout, database=name, **options), False)
    if isinstance(database, Database) and "db" in options:
        database = database.node.database(options.pop("db"))
    if options:
        raise TypeError(f"the node is already open: omit {', '.join(options)}")
    return _Share(database, True)


def _refused(message: str) -> OperationalError:
    return OperationalError(message, kind="Config", code="CONFIG_DATABASES")


def _load_vfs() -> None:
    """Make our VFS the default of the interpreter's SQLite. It passes other files on."""
    global _has_vfs
    if hasattr(sqlite3.Connection, "load_extension"):
        with closing(sqlite3.connect(":memory:")) as connection:
            connection.enable_load_extension(True)
            connection.load_extension(_quorumlite.__file__)
    elif not _quorumlite.register_vfs(getattr(_sqlite3, "__file__", "")):
        raise NotSupportedError(
            "this interpreter's SQLite cannot load extensions: use quorumlite.open, or a Python "
            "that was built with --enable-loadable-sqlite-extensions",
            kind="Config",
            code="CONFIG_DATABASES",
        )
    _has_vfs = True


def _before_fork() -> None:
    # The child of a node's owner can never own that node.
    with suppress(Error):
        _quorumlite.close_lingering().wait()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork)
