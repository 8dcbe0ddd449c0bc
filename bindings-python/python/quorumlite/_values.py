"""The stored form of the parameters that have none of SQLite's types (docs/guides/queries.md)."""

import struct
from datetime import UTC, date, datetime
from enum import Enum
from typing import Any
from uuid import UUID


def stored_form(value: object, location: str) -> str | bytes:
    """Convert ``value``, for ``src/convert.rs``. ``location`` names it in errors."""
    if isinstance(value, datetime):
        return _time(value, location)
    if isinstance(value, (date, UUID)):
        return str(value)
    if (floats := _floats(value)) is not None:
        try:
            return struct.pack(f"<{len(floats)}f", *floats)
        except OverflowError:
            raise OverflowError(f"{location}: a number does not fit in a 32-bit float") from None
    kind = type(value)
    name = f"{kind.__module__}.{kind.__qualname__}".removeprefix("builtins.")
    if isinstance(value, (list, tuple)):
        advice = "a vector needs floats, and IN needs json_each(?) with json.dumps(value)"
    elif isinstance(value, dict):
        advice = "to store it as JSON, pass json.dumps(value)"
    elif isinstance(value, Enum):
        advice = "pass its value or its name"
    else:
        advice = "convert it to None, int, float, str or bytes first, such as str(value)"
    raise TypeError(f"{location}: a value of type {name} cannot be stored; {advice}")


def _time(value: datetime, location: str) -> str:
    if value.utcoffset() is None:
        raise ValueError(
            f"{location}: a datetime is stored in UTC, so it needs a time zone; use "
            "datetime.now(timezone.utc), or value.astimezone() for a local time"
        )
    utc = value.astimezone(UTC).replace(tzinfo=None)
    is_in_milliseconds = utc.microsecond != 0 and utc.microsecond % 1000 == 0
    return utc.isoformat(" ", "milliseconds" if is_in_milliseconds else "auto")


def _floats(value: Any) -> list[float] | None:
    """Return the elements of a list of floats, or of an array such as NumPy's."""
    if getattr(value, "ndim", None) == 1 or hasattr(value, "typecode"):
        value = value.tolist()
    if not isinstance(value, (list, tuple)):
        return None
    # A list without any float is more likely meant for IN, where a BLOB would silently not match.
    has_float = any(isinstance(item, float) for item in value)
    return list(value) if has_float and all(isinstance(n, (int, float)) for n in value) else None
