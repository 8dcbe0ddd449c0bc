"""The records returned by sessions and the outbox."""

from __future__ import annotations

from typing import Any, final

from ._errors import Error
from ._record import Record
from ._types import Value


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
class OutboxRow(Record):
    """A row that a rejected write changed on the device.

    The values are by column name. An UPDATE has the key and the columns that it assigned.
    """

    table: str
    key: tuple[str, ...]
    """The names of the columns that identify the row."""
    seen: dict[str, Any] | None
    """The row on the device before the write; ``None`` for an insert."""
    wanted: dict[str, Any] | None
    """The row on the device after the write; ``None`` for a delete."""
    found: dict[str, Any] | None
    """The confirmed row when ``rejected`` was called; ``None`` if there was none."""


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
    added_at_ms: int
    """When it was added, in milliseconds since 1970 by this node's clock; 0 if 0.3 stored it."""
    rejected_at_ms: int | None
    """When this node learned of the rejection, in the same unit."""
    rows: tuple[OutboxRow, ...]
    """The rows that it changed. Empty while it is pending, on a member, and if 0.4 stored it."""


def outbox_write(fields: tuple[Any, ...]) -> OutboxWrite:
    """Return the write with these native fields."""
    write_id, database, statements, error, added_at_ms, rejected_at_ms, native_rows = fields
    rows = tuple(OutboxRow(*row) for row in native_rows)
    return OutboxWrite(write_id, database, statements, error, added_at_ms, rejected_at_ms, rows)
