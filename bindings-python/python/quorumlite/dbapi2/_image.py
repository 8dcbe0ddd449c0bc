"""Implements `backup`, `serialize` and `deserialize`.

The node writes committed data as a file. Uncommitted data and imports go through a SQL dump.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any

from .._errors import DatabaseError, Error, OperationalError
from .._sync.backup import write_backup
from . import _constants as codes
from ._dump import quoted, statements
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
    with TemporaryDirectory(prefix="quorumlite-") as folder:
        path = Path(folder) / "image.db"
        path.write_bytes(image)
        with closing(sqlite3.connect(path, isolation_level=None)) as source:
            source.row_factory = sqlite3.Row
            try:
                numbers = [source.execute(f"PRAGMA {name}").fetchone()[0] for name in _NUMBERS]
                _load(connection, statements(lambda *q: source.execute(*q).fetchall()), numbers)
            except sqlite3.Error as error:
                raise DatabaseError(str(error)) from error


def backup(
    source: Connection,
    target: Any,
    pages: int,
    progress: Callable[[int, int, int], object] | None,
    name: str,
    sleep: float,
) -> None:
    """Replace the contents of ``target`` with those of ``source``."""
    if progress is not None and not callable(progress):
        raise TypeError("progress argument must be a callable")
    if name not in ("main", "temp"):
        raise OperationalError(f"unknown database {name}")
    if name == "temp":
        raise unsupported("a backup of temporary tables", "read their rows, and insert those")
    if isinstance(target, sqlite3.Connection):
        with _copied(source) as path, closing(sqlite3.connect(path)) as copy:
            copy.backup(target, pages=pages, progress=progress, sleep=sleep)
        return
    if target is source:
        raise ValueError("target cannot be the same connection instance")
    # As in `sqlite3`, another thread may have made it.
    if (target._session or target._reconnect()).in_transaction:
        raise OperationalError("target is in transaction")
    _load(target, source.iterdump(), [_number(source, name) for name in _NUMBERS])
    if progress is not None:
        progress(codes.SQLITE_DONE, 0, _number(source, "page_count"))


def _load(target: Connection, dump: Iterable[str], numbers: list[int]) -> None:
    """Replace the contents with a dump."""
    found = _query(
        target,
        "SELECT type, name FROM sqlite_schema WHERE type IN ('table', 'view') "
        "AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\' ORDER BY type = 'table'",
    )
    with TemporaryDirectory(prefix="quorumlite-") as folder:
        path = Path(folder) / "dump.sql"
        with path.open("w", encoding="utf-8") as script:
            script.write("PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n")
            for kind, name in found:
                script.write(f"DROP {kind} IF EXISTS {quoted(name)};\n")
            for statement in dump:
                if statement not in ("PRAGMA foreign_keys=OFF;", "BEGIN TRANSACTION;", "COMMIT;"):
                    script.write(f"{statement}\n")
            for name, number in zip(_NUMBERS, numbers, strict=True):
                script.write(f"PRAGMA {name} = {number};\n")
            script.write("COMMIT;\n")
        try:
            target._node._native.execute_script_file(path, None).wait()
        except Error as error:
            raise translated(error) from None
