"""``iterdump``, in the exact format of Python's `sqlite3`.

The core's SQL backup cannot replace it: that reads a copy of the committed file, whereas this must
see the open transaction and obey the authorizer.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, TypeAlias

from .._errors import BusyError, Error, OperationalError
from .._sync.transaction import Transaction
from ._errors import translated

if TYPE_CHECKING:
    from .._quorumlite import Rows
    from ._connection import Connection

Read: TypeAlias = Callable[[str, list[Any]], Any]
"""Returns the rows of a query."""

# Rows per query; fewer if they are large.
_PAGE = 10_000
# The snapshot's idle and total timeouts, in seconds.
_IDLE = 300.0
_TOTAL = 86_400.0
_WITHOUT_ROWID = re.compile(r"\bWITHOUT\s+ROWID\b", re.IGNORECASE)


def quoted(name: str) -> str:
    """Write a name as SQL."""
    return '"' + name.replace('"', '""') + '"'


def _text(value: str) -> str:
    return "'" + value.replace("'", "''") + "'"


@contextmanager
def _reading(connection: Connection) -> Iterator[Read]:
    """Read through the open transaction, or else from one snapshot."""
    # An authorizer must see each statement, as in `sqlite3`.
    if connection.in_transaction or connection._callbacks.authorizes:
        yield lambda sql, values: connection._run(sql, values).rows
        return
    attempts = connection._node._native.attempts(
        0, "optimistic", True, connection._consistency, None, _IDLE, _TOTAL, None
    )
    transaction = Transaction._wrap(attempts.begin())

    def read(sql: str, values: list[Any]) -> Rows:
        try:
            return transaction.query(sql, values)
        except Error as error:
            raise translated(error) from None

    with transaction:
        yield read


def _violates_foreign_keys(read: Read) -> bool:
    """Whether a row would come before the one that it refers to, or refers to none."""
    # Tables come by name.
    before = (
        "SELECT 1 FROM sqlite_master AS s, pragma_foreign_key_list(s.name) AS f "
        "WHERE s.type = 'table' AND f.\"table\" >= s.name LIMIT 1"
    )
    if read(before, []):
        return True
    try:
        return bool(read("PRAGMA foreign_key_check", []))
    except OperationalError:
        # A key refers to something that is no key.
        return False


def _rows(read: Read, name: str, sql: str) -> Iterator[tuple[str, ...]]:
    """Return the values of a table's rows as SQL, a page at a time."""
    # A temporary table may have the same name.
    columns = read(f"PRAGMA main.table_info({quoted(name)})", [])
    if _WITHOUT_ROWID.search(sql, sql.rfind(")") + 1):
        keys = sorted((column["pk"], quoted(column["name"])) for column in columns if column["pk"])
        key = [column for _, column in keys]
    else:
        taken = {column["name"].lower() for column in columns}
        key = [name for name in ("rowid", "_rowid_", "oid") if name not in taken][:1]
    values = ", ".join([*key, *(f"quote({quoted(column['name'])})" for column in columns)])
    page, last = _PAGE, None
    while True:
        query = f"SELECT {values} FROM main.{quoted(name)}"
        if key:
            order = ", ".join(key)
            if last is not None:
                query += f" WHERE ({order}) > ({', '.join('?' * len(key))})"
            query += f" ORDER BY {order} LIMIT {page}"
        try:
            rows = read(query, last or [])
        except BusyError as error:
            if error.code != "BUSY_RESULT_TOO_LARGE" or not key or page == 1:
                raise
            page = max(page // 10, 1)
            continue
        for row in rows:
            yield row[len(key) :]
        if not key or len(rows) < page:
            return
        last = list(rows[-1][: len(key)])


def dump(connection: Connection, like: str | None) -> Iterator[str]:
    """Return one statement after the other; ``like`` chooses tables, views and triggers."""
    with _reading(connection) as read:
        yield from _statements(read, like)


def _statements(read: Read, like: str | None) -> Iterator[str]:
    """Yield SQL that recreates the database behind ``read``."""
    if _violates_foreign_keys(read):
        yield "PRAGMA foreign_keys=OFF;"
    yield "BEGIN TRANSACTION;"
    chosen = "" if like is None else r" AND name LIKE ? ESCAPE '\'"
    schema = [
        row[:]
        for row in read(
            f"SELECT type, name, sql FROM sqlite_master WHERE sql NOT NULL{chosen}",
            [] if like is None else [like],
        )
    ]
    tables = sorted((name, sql) for kind, name, sql in schema if kind == "table")
    has_virtual = False
    sequences: list[str] = []
    for name, sql in tables:
        if name == "sqlite_sequence":
            rows = read("SELECT name, seq FROM main.sqlite_sequence", [])
            sequences.append('DELETE FROM "sqlite_sequence";')
            sequences += [
                f'INSERT INTO "sqlite_sequence" VALUES({_text(table)},{last});'
                for table, last in rows
            ]
            continue
        if name == "sqlite_stat1":
            yield 'ANALYZE "sqlite_master";'
        elif name.startswith("sqlite_"):
            continue
        elif sql.upper().startswith("CREATE VIRTUAL TABLE"):
            if not has_virtual:
                has_virtual = True
                yield "PRAGMA writable_schema=ON;"
            yield (
                "INSERT INTO sqlite_master(type,name,tbl_name,rootpage,sql)"
                f"VALUES('table',{_text(name)},{_text(name)},0,{_text(sql)});"
            )
            continue
        else:
            yield f"{sql};"
        for row in _rows(read, name, sql):
            yield f"INSERT INTO {quoted(name)} VALUES({','.join(row)});"
    for kind, _, sql in schema:
        if kind != "table":
            yield f"{sql};"
    if has_virtual:
        yield "PRAGMA writable_schema=OFF;"
    yield from sequences
    yield "COMMIT;"
