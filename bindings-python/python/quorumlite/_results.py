"""The results of queries for one row, and the records returned by sessions and the outbox."""

from __future__ import annotations

from typing import Any, final

from ._errors import Error
from ._quorumlite import Row, Rows
from ._record import Record
from ._types import Value


def first_row[T](rows: Rows, row_type: type[T] | None) -> Row | T | None:
    """Return the result of ``query_one``."""
    if not rows:
        return None
    return rows[0] if row_type is None else rows[0].as_type(row_type)


def first_value(rows: Rows) -> Any:
    """Return the result of ``query_value``."""
    return rows[0][0] if rows else None


@final
class ColumnInfo(Record):
    """A result column of a statement. For an expression, only ``name`` is set."""

    name: str
    declared_type: str | None
    """The type as written in CREATE TABLE."""
    origin: str | None
    """The column's name in its source table."""
    table: str | None
    database: str | None


@final
class StatementInfo(Record):
    """The parameters and result columns of a statement, from ``Session.describe``."""

    parameters: tuple[str | None, ...]
    """Each parameter's name including its prefix, or ``None`` for a bare ``?``."""
    columns: tuple[ColumnInfo, ...]
    """Empty if the statement returns no rows."""
    read_only: bool
    """Whether the statement leaves the database unchanged."""
    tail: str
    """The text after the first statement. It was not compiled."""


@final
class OutboxWrite(Record):
    """A pending or rejected write of an ``Outbox``."""

    id: int
    """The ID that ``add`` returned. IDs increase, with gaps."""
    database: str
    """The name of its database."""
    statements: tuple[tuple[str, tuple[Value, ...] | dict[str, Value]], ...]
    """Pairs of SQL and parameters, as ``add_batch`` takes them."""
    error: Error | None
    """Why the write was rejected, if it was."""
