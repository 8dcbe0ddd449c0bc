"""`Row`: a row that is looked up by the names of its columns, too."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, SupportsIndex

from ._cursor import Cursor

if TYPE_CHECKING:
    from typing_extensions import Self


class Row:
    """A row by index, slice or name of a column; set it as ``connection.row_factory``.

    Names are compared without case. It equals another ``Row`` with the same values and columns,
    and no tuple.
    """

    __slots__ = ("_description", "_values")

    _values: tuple[Any, ...]
    _description: tuple[tuple[Any, ...], ...]

    def __new__(cls, cursor: Cursor, data: tuple[Any, ...], /) -> Self:
        # Not isinstance, which an object can deceive through __class__.
        for value, expected in ((cursor, Cursor), (data, tuple)):
            if not issubclass(type(value), expected):
                raise TypeError(f"Row() takes a {expected.__name__}, not {type(value).__name__}")
        row = super().__new__(cls)
        row._values = data
        row._description = cursor.description or ()
        return row

    def keys(self) -> list[str]:
        """List the names of the columns."""
        return [column[0] for column in self._description]

    def __getitem__(self, key: SupportsIndex | slice | str, /) -> Any:
        if isinstance(key, str):
            for column, value in zip(self._description, self._values, strict=False):
                if column[0] == key or _folded(column[0]) == _folded(key):
                    return value
            raise IndexError("No item with that key")
        if isinstance(key, slice) or hasattr(key, "__index__"):
            return self._values[key]
        raise IndexError("Index must be int or string")

    def __len__(self) -> int:
        return len(self._values)

    def __iter__(self) -> Iterator[Any]:
        return iter(self._values)

    def __hash__(self) -> int:
        return hash((self._description, self._values))

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Row):
            return NotImplemented
        return (self._description, self._values) == (other._description, other._values)


def _folded(name: str) -> str:
    """Lower-case as SQLite does it: ASCII alone."""
    return name.lower() if name.isascii() else name


Sequence.register(Row)
