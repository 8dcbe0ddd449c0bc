"""The records of change feeds."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any, Literal, final

from ._record import Record


@final
class Change(Record):
    """A change to one row, to the schema, or to a whole table."""

    op: Literal["insert", "update", "delete", "schema", "reset"]
    """After ``reset``, read the table again: its changed rows cannot be reported."""
    table: str
    before: dict[str, Any] | None
    """The row before an update or delete, by column name, without virtual generated columns."""
    after: dict[str, Any] | None
    """The row after an insert or update."""
    old_rowid: int | None
    """The rowid of ``before``; ``None`` in a WITHOUT ROWID table."""
    new_rowid: int | None
    """The rowid of ``after``; ``None`` in a WITHOUT ROWID table."""
    key_changed: bool
    """Whether an update changed the primary key, or the rowid of a table without one."""
    sql: str | None
    """The statement of a schema change."""


@final
class Commit(Record):
    """The changes of one transaction, or a chunk of about 256 KiB of a larger one."""

    position: int
    """The position in the feed, for ``Feed.ack``. Positions increase and are never reused."""
    index: int
    """The log index. Several transactions can share one."""
    time: datetime
    """The commit time by the leader's clock, in UTC."""
    last: bool
    """False if more chunks of this transaction follow."""
    snapshot: bool
    """Whether these are the schema and rows that existed when the feed was created."""
    changes: list[Change]
    """The net changes, in an order in which SQLite can replay them."""
    database: str
    """The database that has changed."""
    writer: str | None
    """The name of the token that has made the changes; ``None`` for a member or a snapshot."""


def make_commit(fields: tuple[Any, ...]) -> Commit:
    """Convert the result of ``NativeFeed.take``."""
    position, index, seconds, last, snapshot, rows, database, writer = fields
    changes = [
        Change(op, table, _by_name(columns, before), _by_name(columns, after), *rest)
        for columns, op, table, before, after, *rest in rows
    ]
    time = datetime.fromtimestamp(seconds, UTC)
    return Commit(position, index, time, last, snapshot, changes, database, writer)


def _by_name(columns: tuple[str, ...], values: tuple[Any, ...] | None) -> dict[str, Any] | None:
    return None if values is None else dict(zip(columns, values, strict=True))
