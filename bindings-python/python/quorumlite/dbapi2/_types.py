"""Adapters and converters: from Python's types to SQLite's, and back."""

from __future__ import annotations

import datetime
import re
import time
from collections.abc import Callable
from typing import Any, TypeAlias

from .._errors import ProgrammingError
from .._standard import standard
from ._frames import scalar

Adapter: TypeAlias = Callable[[Any], Any]
Converter: TypeAlias = Callable[[bytes], Any]

PARSE_DECLTYPES = 1
PARSE_COLNAMES = 2

Date = datetime.date
Time = datetime.time
Timestamp = datetime.datetime
Binary = memoryview

PrepareProtocol = standard.PrepareProtocol

adapters: dict[Any, Adapter] = standard.adapters
"""By type and protocol. Shared with ``sqlite3``."""
converters: dict[str, Converter] = standard.converters
"""By name, in capitals. Shared with ``sqlite3``."""

_MISSING = object()
# Python 3.10 knows fractions of three or six digits only.
_TIMESTAMP = re.compile(r"(.*?)(?:\.(\d*))?([+-]\d\d:\d\d)?")
# Types stored without conversion.
_PLAIN: frozenset[type] = frozenset((int, float, str, bytes, bytearray, type(None)))
_PLAIN_KEYS = frozenset((kind, PrepareProtocol) for kind in _PLAIN)
# The size of `adapters` when it last had no plain type. `sqlite3` does not report new adapters.
_checked_size = 0


def adapts_plain() -> bool:
    """Whether a type that needs no conversion has an adapter."""
    global _checked_size
    if (size := len(adapters)) == _checked_size:
        return False
    found = any(key in adapters for key in _PLAIN_KEYS)
    _checked_size = 0 if found else size
    return found


def register_adapter(type: type, adapter: Adapter, /) -> None:  # noqa: A002
    """Convert values of ``type`` with ``adapter`` before storing them, also in ``sqlite3``."""
    global _checked_size
    if not isinstance(type, _Type):
        raise TypeError(f"register_adapter() takes a type, not {type!r}")
    standard.register_adapter(type, adapter)
    _checked_size = 0


def register_converter(typename: str, converter: Converter, /) -> None:
    """Register a converter from bytes for columns of the given type."""
    converters[typename.upper()] = converter


def adapt(obj: Any, proto: Any = PrepareProtocol, alt: Any = _MISSING, /) -> Any:
    """Adapt ``obj`` to a storable value."""
    if (adapter := adapters.get((type(obj), proto))) is not None:
        return adapter(obj)
    for owner, method, argument in ((proto, "__adapt__", obj), (obj, "__conform__", proto)):
        if (call := getattr(owner, method, None)) is not None:
            try:
                adapted = call(argument)
            except TypeError:
                continue
            if adapted is not None:
                return adapted
    if alt is _MISSING:
        raise ProgrammingError("can't adapt")
    return alt


def stored(value: Any, place: int | str) -> Any:
    """Convert ``value`` for binding; ``place`` names the parameter in messages."""
    kind = type(value)
    if kind not in _PLAIN or (kind, PrepareProtocol) in adapters:
        value = adapt(value, PrepareProtocol, value)
        single = scalar(value)
        if single is not value:
            return stored(single, place)
        known = (int, float, str, bytes, bytearray)
        if value is not None and not isinstance(value, known):
            try:
                return contiguous(value)
            except TypeError:
                name = type(value).__name__
                raise ProgrammingError(
                    f"Error binding parameter {place}: type '{name}' is not supported"
                ) from None
    return value


def contiguous(value: Any) -> memoryview:
    """Return the bytes of a buffer, as `sqlite3` takes them."""
    view = memoryview(value)
    if not view.c_contiguous:
        raise BufferError("the underlying buffer is not C-contiguous: pass bytes(value)")
    return view


def DateFromTicks(ticks: float) -> datetime.date:  # noqa: N802
    """Return the local date, from seconds since 1970."""
    return Date(*time.localtime(ticks)[:3])


def TimeFromTicks(ticks: float) -> datetime.time:  # noqa: N802
    """Return the local time of day, from seconds since 1970."""
    return Time(*time.localtime(ticks)[3:6])


def TimestampFromTicks(ticks: float) -> datetime.datetime:  # noqa: N802
    """Return the local date and time, from seconds since 1970."""
    return Timestamp(*time.localtime(ticks)[:6])


def _convert_timestamp(value: bytes) -> datetime.datetime:
    text = value.decode()
    if (parts := _TIMESTAMP.fullmatch(text)) is None:
        raise ValueError(f"not a timestamp: {text!r}")
    seconds, fraction, offset = parts.groups(default="")
    microsecond = int(f"{fraction[:6]:0<6}")
    return datetime.datetime.fromisoformat(seconds + offset).replace(microsecond=microsecond)


_Type = type

try:
    # It registers the defaults. A later import would replace the application's own.
    import sqlite3  # noqa: F401
except ImportError:
    register_adapter(datetime.date, datetime.date.isoformat)
    register_adapter(datetime.datetime, lambda value: value.isoformat(" "))
    register_converter("date", lambda value: datetime.date.fromisoformat(value.decode()))
    register_converter("timestamp", _convert_timestamp)
