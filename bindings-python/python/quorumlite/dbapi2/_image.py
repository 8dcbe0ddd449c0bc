"""Implements `backup`, `serialize` and `deserialize`.

The node writes and loads SQLite files. Only uncommitted data goes through a SQL dump.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any

from .._errors import DatabaseError, Error, OperationalError
from .._sync.backup import write_backup
from . import _constants as codes
from ._errors import translated, unsupported

if TYPE_CHECKING:
    from .._quorumlite import Rows
    from ._connection import Connection

# A dump omits these values, but applications rely on them.
_NUMBERS = ("user_version", "application_id")


@contextmanager
def _copied(connection: Connection) -> Iterator[Path]:
    """Write a copy to a temporary file."""
    with TemporaryDirectory(prefix="quorumlite-") as folder:
        path = Path(folder) / "copy.db"
        if connection.in_transaction:
            _write(connection, path)
        else:
            try:
                _catch_up(connection)
                write_backup(connection._node._native, path)
            except Error as error:
                raise translated(error) from None
        yield path


def _write(connection: Connection, path: Path) -> None:
    """Write what the open transaction sees."""
    with closing(sqlite3.connect(path, isolation_level=None)) as copy:
        copy.execute("PRAGMA journal_mode = OFF")
        for statement in connection.iterdump():
            copy.execute(statement)
        for name in _NUMBERS:
            copy.execute(f"PRAGMA {name} = {_number(connection, name)}")


def _query(connection: Connection, sql: str) -> Rows:
    """Query the node directly, so that an unused transaction takes no snapshot."""
    return connection._node._native.query_wait(sql, None, connection._consistency, None, None)


def _catch_up(connection: Connection) -> None:
    """Wait until the node's file has the writes that a read of the connection would see."""
    _query(connection, "SELECT 1 FROM sqlite_schema LIMIT 1")


def _number(connection: Connection, name: str) -> int:
    return int(connection._run(f"PRAGMA {name}").rows[0][0])


def serialized(connection: Connection) -> bytes:
    """Return the bytes of a SQLite file."""
    if connection.in_transaction:
        with _copied(connection) as path:
            return path.read_bytes()
    try:
        _catch_up(connection)
        return connection._node._native.serialize().wait()
    except Error as error:
        raise translated(error) from None


def deserialize(connection: Connection, data: Any) -> None:
    """Load the bytes of a SQLite file into an empty database."""
    with memoryview(data) as view:
        if not view.c_contiguous:
            raise BufferError("the data must be contiguous")
        image = view.tobytes()
    if _query(connection, "SELECT 1 FROM sqlite_schema LIMIT 1"):
        raise unsupported("deserialize", "the database is not empty: open another one")
    if not image:
        return
    # A load would accept SQL text too.
    if not image.startswith(b"SQLite format 3\0"):
        raise DatabaseError("file is not a database")
    with TemporaryDirectory(prefix="quorumlite-") as folder:
        path = Path(folder) / "image.db"
        path.write_bytes(image)
        _load(connection, path)


def backup(
    source: Connection,
    target: Any,
    pages: int,
    progress: Callable[[int, int, int], object] | None,
    name: str,
    sleep: float,
    *,
    to_node: bool,
) -> None:
    """Replace the contents of ``target`` with those of ``source``."""
    if progress is not None and not callable(progress):
        raise TypeError("progress argument must be a callable")
    if name not in ("main", "temp"):
        raise OperationalError(f"unknown database {name}")
    if name == "temp":
        raise unsupported("a backup of temporary tables", "read their rows, and insert those")
    if not to_node:
        with _copied(source) as path, closing(sqlite3.connect(path)) as copy:
            copy.backup(target, pages=pages, progress=progress, sleep=sleep)
        return
    if target is source:
        raise ValueError("target cannot be the same connection instance")
    # As in `sqlite3`, another thread may have made it.
    if (target._session or target._reconnect()).in_transaction:
        raise OperationalError("target is in transaction")
    with _copied(source) as path:
        _load(target, path)
    if progress is not None:
        progress(codes.SQLITE_DONE, 0, _number(source, "page_count"))


def _load(target: Connection, path: Path) -> None:
    """Replace the contents with a SQLite file."""
    try:
        target._node._native.load(path).wait()
    except Error as error:
        raise translated(error) from None
