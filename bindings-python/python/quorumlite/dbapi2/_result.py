"""Converts result rows for a cursor."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar, cast

from .._errors import Error
from .._standard import standard
from ._types import PARSE_COLNAMES, PARSE_DECLTYPES, Converter, converters

if TYPE_CHECKING:
    from .._quorumlite import Tuples
    from ._connection import Connection
    from ._statement import Statement

Declared: TypeAlias = tuple[str | None, ...]
Description: TypeAlias = tuple[tuple[Any, ...], ...]
Converters: TypeAlias = list[tuple[int, Converter]] | None
"""The position and the converter of each column that has one, if any has."""

_Function = TypeVar("_Function", bound=Callable[..., Any])

# In a column's name: AS "when [timestamp]".
_TYPE = re.compile(r"\[([^]]*)]")


def _cached(function: _Function) -> _Function:
    """Cache the results for 512 column lists. `lru_cache` alone hides the signature from mypy."""
    return cast("_Function", lru_cache(512)(function))


@_cached
def described(columns: tuple[str, ...], detect_types: int) -> Description:
    """Make the description of PEP 249."""
    names: Sequence[str] = columns
    if detect_types & PARSE_COLNAMES:
        names = [name.partition("[")[0].removesuffix(" ") or name for name in columns]
    return tuple((name, None, None, None, None, None, None) for name in names)


@_cached
def standard_cursor(description: Description) -> standard.Cursor:
    """Make a cursor of `sqlite3` with this description. `sqlite3.Row` accepts no other kind."""
    columns = ", ".join('0 AS "{}"'.format(name.replace('"', '""')) for name, *_ in description)
    with contextlib.closing(standard.Connection(":memory:", cached_statements=0)) as connection:
        return connection.execute(f"SELECT {columns} WHERE 0")


def declared_types(connection: Connection, statement: Statement, rows: Tuples) -> Declared:
    """List the declared types of the columns, if the connection looks at them."""
    if not connection._detect_types & PARSE_DECLTYPES:
        return ()
    declared = rows.declared_types
    if statement.changes_rows and not any(declared):
        # The answer to a write that was sent again after a change of the leader has none.
        with contextlib.suppress(Error):
            columns = connection._describe(statement.sql).columns
            return tuple(column.declared_type for column in columns)
    return declared


def converters_of(declared: Declared, columns: tuple[str, ...], detect_types: int) -> Converters:
    """Find the converters that the types in names and declarations ask for."""
    found = []
    for i, in_name, in_schema in _type_names(declared, columns, detect_types):
        if in_name in converters:
            found.append((i, converters[in_name]))
        elif in_schema in converters:
            found.append((i, converters[in_schema]))
    return found or None


@_cached
def _type_names(
    declared: Declared, columns: tuple[str, ...], detect_types: int
) -> list[tuple[int, str, str]]:
    """List each column's position, the type in its name, and its declared type."""
    names = []
    for i, column in enumerate(columns):
        in_name = _TYPE.search(column) if detect_types & PARSE_COLNAMES else None
        in_schema = declared[i] if detect_types & PARSE_DECLTYPES and i < len(declared) else None
        first_word = re.split(r"[ (]", in_schema or "", maxsplit=1)[0]
        names.append((i, in_name[1].upper() if in_name else "", first_word.upper()))
    return names


def python_row(
    values: tuple[Any, ...], text_factory: Callable[..., Any], by_column: Converters
) -> tuple[Any, ...]:
    """Return the values of a row as the connection's settings have them."""
    row = list(values)
    if text_factory is not str:
        converted = dict(by_column or ())
        for i, value in enumerate(values):
            if type(value) is str and i not in converted:
                row[i] = text_factory(value.encode())
    for i, convert in by_column or ():
        if (value := row[i]) is not None:
            data = value if type(value) is bytes else str(value).encode()
            # SQLite returns a null pointer for an empty value.
            row[i] = convert(data) if data else None
    return tuple(row)
