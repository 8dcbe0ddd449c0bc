"""Converts result rows for a cursor."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, TypeAlias

from .._errors import Error
from ._types import PARSE_COLNAMES, PARSE_DECLTYPES, Converter, converters

if TYPE_CHECKING:
    from .._quorumlite import Tuples
    from ._connection import Connection
    from ._statement import Statement

Declared: TypeAlias = Sequence[str | None]
Converters: TypeAlias = list[Converter | None] | None
"""One for each column, where any has one."""

# In a column's name: AS "when [timestamp]".
_TYPE = re.compile(r"\[([^]]*)]")


def described(columns: Sequence[str], detect_types: int) -> tuple[tuple[Any, ...], ...]:
    """Make the description of PEP 249."""
    names: Sequence[str] = columns
    if detect_types & PARSE_COLNAMES:
        names = [name.partition("[")[0].removesuffix(" ") or name for name in columns]
    return tuple((name, None, None, None, None, None, None) for name in names)


def declared_types(connection: Connection, statement: Statement, rows: Tuples) -> Declared:
    """List the declared types of the columns, if the connection looks at them."""
    if not connection._detect_types & PARSE_DECLTYPES:
        return ()
    declared = rows.declared_types
    if statement.changes_rows and not any(declared):
        # The answer to a write that was sent again after a change of the leader has none.
        with contextlib.suppress(Error):
            columns = connection._describe(statement.sql).columns
            return [column.declared_type for column in columns]
    return declared


def converters_of(declared: Declared, columns: Sequence[str], detect_types: int) -> Converters:
    """Find the converters that the types in names and declarations ask for."""
    found: list[Converter | None] = [None] * len(columns)
    for i, name in enumerate(declared[: len(found)]):
        found[i] = converters.get(re.split(r"[ (]", name or "", maxsplit=1)[0].upper())
    if detect_types & PARSE_COLNAMES:
        for i, column in enumerate(columns):
            if (name_of := _TYPE.search(column)) is not None:
                found[i] = converters.get(name_of[1].upper()) or found[i]
    return found if any(found) else None


def python_row(
    values: tuple[Any, ...], text_factory: Callable[..., Any], by_column: Converters
) -> tuple[Any, ...]:
    """Return the values of a row as the connection's settings have them."""
    if by_column is None:
        if text_factory is str:
            return values
        by_column = [None] * len(values)
    return tuple(
        _apply_text_factory(value, text_factory) if convert is None else _converted(value, convert)
        for value, convert in zip(values, by_column, strict=True)
    )


def _apply_text_factory(value: Any, text_factory: Callable[..., Any]) -> Any:
    if type(value) is not str or text_factory is str:
        return value
    return text_factory(value.encode())


def _converted(value: Any, convert: Converter) -> Any:
    if not isinstance(value, bytes):
        value = None if value is None else str(value).encode()
    # SQLite has no bytes where there are none.
    return convert(value) if value else None
