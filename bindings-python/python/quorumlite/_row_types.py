"""Converts rows to the application's classes, for ``Row.as_type`` and ``Rows.as_type``."""

import inspect
import struct
import types
import typing
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from functools import lru_cache
from typing import Any
from uuid import UUID

from ._errors import DataError
from ._quorumlite import Row, Rows

_Convert = Callable[[Any], object]


@dataclass(frozen=True)
class _Field:
    name: str
    convert: _Convert
    is_required: bool


def rows_as[T](rows: Rows, row_type: type[T]) -> list[T]:
    """Implement ``Rows.as_type``."""
    return list(map(_builder(row_type, rows.columns), rows))


def row_as[T](row: Row, row_type: type[T]) -> T:
    """Implement ``Row.as_type``."""
    return typing.cast(T, _builder(row_type, row.keys())(row))


def _new_builder(row_type: type, columns: tuple[str, ...]) -> Callable[[Row], Any]:
    if not isinstance(row_type, type):
        raise TypeError(f"row_type must be a class, not {type(row_type).__name__}")
    if row_type is dict:
        return dict
    found = []
    for field in _fields(row_type):
        position = _position(columns, field.name)
        if position is not None:
            found.append((field, position))
        elif field.is_required:
            raise _mismatch(row_type, f"there is no column {field.name} in {', '.join(columns)}")

    def build(row: Row) -> object:
        arguments = {}
        for field, position in found:
            try:
                arguments[field.name] = field.convert(row[position])
            except (TypeError, ValueError, ArithmeticError, struct.error) as reason:
                raise _mismatch(row_type, f"column {field.name}: {reason}") from None
        # The constructor of a SQLModel table converts and validates nothing.
        if hasattr(row_type, "model_validate"):
            return row_type.model_validate(arguments)
        return row_type(**arguments)

    return build


_builder: Callable[[type, tuple[str, ...]], Callable[[Row], Any]] = lru_cache(256)(_new_builder)


def _position(columns: Sequence[str], name: str) -> int | None:
    """Find a column as ``row[name]`` does."""
    if name in columns:
        return columns.index(name)
    return next((i for i, column in enumerate(columns) if column.lower() == name.lower()), None)


def _mismatch(row_type: type, reason: str) -> DataError:
    message = f"cannot convert the row to {row_type.__name__}: {reason}"
    return DataError(message, kind="Sql", code="SQLITE_MISMATCH")


def _fields(row_type: type) -> list[_Field]:
    if hasattr(row_type, "model_fields"):  # pydantic, which also validates
        return [
            _Field(info.alias or name, _converter(info.annotation, False), info.is_required())
            for name, info in row_type.model_fields.items()
        ]
    if typing.is_typeddict(row_type):
        required = row_type.__required_keys__  # type: ignore[attr-defined]
        hints = typing.get_type_hints(row_type)
        return [_Field(name, _converter(hint), name in required) for name, hint in hints.items()]
    hints = typing.get_type_hints(row_type)
    hints = hints or typing.get_type_hints(row_type.__init__)  # type: ignore[misc]
    return [
        _Field(name, _converter(hints.get(name)), parameter.default is parameter.empty)
        for name, parameter in inspect.signature(row_type).parameters.items()
        if parameter.kind in (parameter.POSITIONAL_OR_KEYWORD, parameter.KEYWORD_ONLY)
    ]


def _converter(hint: Any, checks: bool = True) -> _Convert:
    """Return the conversion to ``hint``. One that ``checks`` refuses NULL and other types."""
    is_union = isinstance(hint, types.UnionType)
    choices = set(typing.get_args(hint)) if is_union else {hint}
    allows_null = not checks or type(None) in choices
    choices.discard(type(None))
    convert = _known(choices.pop(), checks) if len(choices) == 1 else None

    def convert_value(value: object) -> object:
        if convert is None or (value is None and allows_null):
            return value
        if value is None:
            raise ValueError("it is NULL: annotate the field with | None")
        return convert(value)

    return convert_value


def _known(hint: Any, checks: bool) -> _Convert | None:
    if hint is datetime:
        return _time
    if hint == list[float]:
        return _vector
    if not checks:
        return None
    if isinstance(hint, type) and issubclass(hint, Enum):
        return hint
    return _CHECKED.get(hint)


def _exactly(*kinds: type) -> Callable[[Any], Any]:
    def check(value: object) -> object:
        if not isinstance(value, kinds):
            raise TypeError(f"it is {type(value).__name__}, not {kinds[0].__name__}")
        return value

    return check


def _time(value: object) -> datetime:
    if isinstance(value, (int, float)):
        raise TypeError("it is a number, whose unit is unknown: use datetime(column, 'unixepoch')")
    time = datetime.fromisoformat(_exactly(str)(value))
    # As in SQLite, a time without an offset is in UTC.
    return time if time.tzinfo else time.replace(tzinfo=UTC)


def _vector(value: Any) -> object:
    if isinstance(value, bytes):
        return [number for (number,) in struct.iter_unpack("<f", value)]
    raise TypeError(f"it is {type(value).__name__}, not a BLOB of floats")


_CHECKED: dict[object, _Convert] = {
    int: _exactly(int),
    str: _exactly(str),
    bytes: _exactly(bytes),
    bool: lambda value: bool(_exactly(int)(value)),
    float: lambda value: float(_exactly(float, int)(value)),
    date: date.fromisoformat,
    Decimal: lambda value: Decimal(str(value)),
    UUID: lambda value: UUID(bytes=value) if isinstance(value, bytes) else UUID(str(value)),
}
