"""Plans how ``as_type`` converts rows to the application's classes, for ``src/row_types.rs``."""

import inspect
import struct
import types
import typing
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from functools import lru_cache, partial
from typing import Any, NamedTuple
from uuid import UUID

from ._errors import DataError

_Convert = Callable[[Any], object]

_STORED_TYPES = (int, str, float, types.NoneType, bytes)


class _Conversion(NamedTuple):
    convert: _Convert
    kept: tuple[type, ...]
    """Values of exactly these types need no conversion, and ``convert`` does not get them."""


_UNCHANGED = _Conversion(lambda value: value, _STORED_TYPES)


@dataclass(frozen=True)
class _Field:
    name: str
    conversion: _Conversion
    is_required: bool


class _Source(NamedTuple):
    """Where the value of a field comes from."""

    name: str
    position: int
    kept: tuple[type, ...]
    convert: _Convert
    """For values of other types. It raises ``DataError`` if one does not fit."""


class _Plan(NamedTuple):
    make: Callable[..., object]
    is_positional: bool
    """Whether ``make`` takes the values as its arguments. Otherwise it takes a dict of them."""
    sources: tuple[_Source, ...]


def _new_plan(row_type: type, columns: tuple[str, ...]) -> _Plan:
    if not isinstance(row_type, type):
        raise TypeError(f"row_type must be a class, not {type(row_type).__name__}")
    if row_type is dict:
        fields = [_Field(name, _UNCHANGED, True) for name in dict.fromkeys(columns)]
    else:
        fields = _fields(row_type)
    sources = tuple(_sources(row_type, fields, columns))
    # The constructor of a SQLModel table converts and validates nothing.
    if hasattr(row_type, "model_validate"):
        return _Plan(row_type.model_validate, False, sources)
    if row_type is dict or typing.is_typeddict(row_type):
        return _Plan(dict, False, sources)
    if _takes_by_position(row_type, [source.name for source in sources]):
        return _Plan(row_type, True, sources)
    return _Plan(lambda arguments: row_type(**arguments), False, sources)


def _sources(row_type: type, fields: list[_Field], columns: Sequence[str]) -> Iterator[_Source]:
    for field in fields:
        position = _position(columns, field.name)
        if position is not None:
            convert = partial(_convert, row_type, field)
            yield _Source(field.name, position, field.conversion.kept, convert)
        elif field.is_required:
            raise _mismatch(row_type, f"there is no column {field.name} in {', '.join(columns)}")


def _convert(row_type: type, field: _Field, value: object) -> object:
    try:
        return field.conversion.convert(value)
    except (TypeError, ValueError, ArithmeticError, struct.error) as reason:
        raise _mismatch(row_type, f"column {field.name}: {reason}") from None


def _takes_by_position(row_type: type, names: list[str]) -> bool:
    """Whether ``names`` are the first parameters of the constructor, which is faster that way."""
    # A declared signature, or that of a wrapped function, need not be the one that is called.
    if hasattr(row_type, "__signature__") or hasattr(row_type.__init__, "__wrapped__"):  # type: ignore[misc]
        return False
    # Both `__new__` and `__init__` get the arguments, but only one of them has that signature.
    new: object = row_type.__new__
    if new is not object.__new__ and not issubclass(row_type, tuple):
        return False
    parameters = inspect.signature(row_type).parameters.values()
    positional = [each.name for each in parameters if each.kind is each.POSITIONAL_OR_KEYWORD]
    has_others_first = any(each.kind is each.POSITIONAL_ONLY for each in parameters)
    return not has_others_first and positional[: len(names)] == names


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
            _Field(info.alias or name, _conversion(info.annotation, False), info.is_required())
            for name, info in row_type.model_fields.items()
        ]
    if typing.is_typeddict(row_type):
        required = row_type.__required_keys__  # type: ignore[attr-defined]
        hints = typing.get_type_hints(row_type)
        return [_Field(name, _conversion(hint), name in required) for name, hint in hints.items()]
    hints = typing.get_type_hints(row_type)
    hints = hints or typing.get_type_hints(row_type.__init__)  # type: ignore[misc]
    return [
        _Field(name, _conversion(hints.get(name)), parameter.default is parameter.empty)
        for name, parameter in inspect.signature(row_type).parameters.items()
        if parameter.kind in (parameter.POSITIONAL_OR_KEYWORD, parameter.KEYWORD_ONLY)
    ]


def _conversion(hint: Any, checks: bool = True) -> _Conversion:
    """Return the conversion to ``hint``. One that ``checks`` refuses NULL and other types."""
    is_union = isinstance(hint, types.UnionType)
    choices = set(typing.get_args(hint)) if is_union else {hint}
    allows_null = not checks or type(None) in choices
    choices.discard(type(None))
    only = choices.pop() if len(choices) == 1 else None
    convert = _known(only, checks)
    if convert is None:
        return _UNCHANGED

    def convert_value(value: object) -> object:
        if value is None:
            raise ValueError("it is NULL: annotate the field with | None")
        return convert(value)

    kept = [only] if only in _STORED_TYPES else []
    return _Conversion(convert_value, (*kept, types.NoneType) if allows_null else tuple(kept))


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

plan: Callable[[type, tuple[str, ...]], _Plan] = lru_cache(256)(_new_plan)
