"""`Blob`: a value that is read and written in parts."""

from __future__ import annotations

import os
from operator import index
from types import TracebackType
from typing import TYPE_CHECKING, Any, final

from .._errors import OperationalError, ProgrammingError
from . import _constants as codes
from ._dump import quoted

if TYPE_CHECKING:
    from typing_extensions import Self

    from ._connection import Connection


def _failed(message: str, number: int, name: str) -> OperationalError:
    error = OperationalError(message, kind="Sql", code=name, sqlite_code=number)
    error.sqlite_errorcode, error.sqlite_errorname = number, name
    return error


@final
class Blob:
    """A BLOB with a file and sequence interface, created by ``connection.blobopen``.

    Its length is fixed. It becomes unusable if another writer changes the value.
    """

    __slots__ = ("_at", "_closed", "_connection", "_location", "_readonly", "_row", "_value")

    _connection: Connection
    _location: tuple[str, str, str]
    _row: int
    _readonly: bool
    _value: bytearray
    """The value when it was last read."""
    _at: int
    _closed: bool

    def __new__(cls) -> Self:
        name = f"{cls.__module__}.{cls.__name__}"
        raise TypeError(f"cannot create '{name}' instances: use connection.blobopen()")

    @classmethod
    def _of(
        cls, connection: Connection, place: tuple[str, str, str], row: int, readonly: bool
    ) -> Self:
        blob = object.__new__(cls)
        blob._connection, blob._location, blob._row = connection, place, row
        blob._readonly, blob._at, blob._closed = readonly, 0, False
        value = blob._read()
        if value is None:
            raise _failed(f"no such rowid: {row}", codes.SQLITE_ERROR, "SQLITE_ERROR")
        blob._value = value
        return blob

    def _read(self) -> bytearray | None:
        name, table, column = map(quoted, self._location)
        sql = f"SELECT {table}.{column} FROM {name}.{table} WHERE rowid = ?"
        rows = self._connection._run(sql, [self._row]).rows
        if not rows:
            return None
        value = rows[0][0]
        return bytearray(value if isinstance(value, bytes) else str(value).encode())

    def _check(self) -> None:
        self._connection._check()
        if self._closed:
            raise ProgrammingError("Cannot operate on a closed blob.")

    def _current(self) -> bytearray:
        self._check()
        if self._read() != self._value:
            raise _failed("query aborted", codes.SQLITE_ABORT, "SQLITE_ABORT")
        return self._value

    def _put(self, at: int, data: bytes) -> None:
        self._current()
        if self._readonly:
            message = "attempt to write a readonly database"
            raise _failed(message, codes.SQLITE_READONLY, "SQLITE_READONLY")
        name, table, column = map(quoted, self._location)
        # Replicate only the changed bytes.
        sql = (
            f"UPDATE {name}.{table} SET {column} = CAST("
            f"substr({column}, 1, ?) || ? || substr({column}, ?) AS BLOB) WHERE rowid = ?"
        )
        with self._connection._executor.lock:
            self._connection._executor.begin_alone()
            self._connection._run(sql, [at, data, at + len(data) + 1, self._row])
            self._connection._executor.wrote = True
        self._value[at : at + len(data)] = data

    def read(self, length: int = -1, /) -> bytes:
        """Read up to ``length`` bytes; all remaining bytes by default."""
        end = len(self._value) if length < 0 else self._at + length
        data = bytes(self._current()[self._at : end])
        self._at += len(data)
        return data

    def write(self, data: Any, /) -> None:
        """Overwrite bytes at the current position."""
        data = memoryview(data).tobytes()
        self._check()
        if self._at + len(data) > len(self._value):
            raise ValueError("data longer than blob")
        self._put(self._at, data)
        self._at += len(data)

    def tell(self) -> int:
        """Return the position."""
        self._check()
        return self._at

    def seek(self, offset: int, origin: int = os.SEEK_SET, /) -> None:
        """Go to a position, as in a file."""
        self._check()
        begins = {os.SEEK_SET: 0, os.SEEK_CUR: self._at, os.SEEK_END: len(self._value)}
        if origin not in begins:
            raise ValueError("'origin' should be os.SEEK_SET, os.SEEK_CUR, or os.SEEK_END")
        at = begins[origin] + offset
        if at >= 2**31:
            raise OverflowError("seek offset results in overflow")
        if not 0 <= at <= len(self._value):
            raise ValueError("offset out of blob range")
        self._at = at

    def close(self) -> None:
        """Close the BLOB. Further calls do nothing."""
        self._connection._check()
        self._closed = True

    def __enter__(self) -> Self:
        self._check()
        return self

    def __exit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._check()
        self.close()

    # A blob is indexable, but not a sequence.
    __iter__ = None

    def __len__(self) -> int:
        self._check()
        return len(self._value)

    def _position(self, key: Any) -> int:
        if not hasattr(type(key), "__index__"):
            raise TypeError("Blob indices must be integers")
        at = index(key)
        if not -(2**63) <= at < 2**63:
            raise IndexError("cannot fit 'int' into an index-sized integer")
        at += len(self._value) if at < 0 else 0
        if not 0 <= at < len(self._value):
            raise IndexError("Blob index out of range")
        return at

    def _range(self, key: slice) -> range:
        try:
            return range(*key.indices(len(self._value)))
        except TypeError:
            raise TypeError("slice indices must be integers or None") from None

    def __getitem__(self, key: Any, /) -> int | bytes:
        self._check()
        if isinstance(key, slice):
            self._range(key)
            return bytes(self._current()[key])
        at = self._position(key)
        return self._current()[at]

    def __setitem__(self, key: Any, value: Any, /) -> None:
        self._check()
        if not isinstance(key, slice):
            at = self._position(key)
            if not hasattr(type(value), "__index__"):
                kind = type(value).__name__
                raise TypeError(f"'{kind}' object cannot be interpreted as an integer")
            if not 0 <= index(value) < 256:
                raise ValueError("byte must be in range(0, 256)")
            return self._put(at, bytes((index(value),)))
        places = self._range(key)
        view = memoryview(value)
        if not view.c_contiguous:
            raise BufferError("memoryview: underlying buffer is not C-contiguous")
        data = view.tobytes()
        if len(data) != len(places):
            raise IndexError("Blob slice assignment is wrong size")
        if places:
            low, high = min(places), max(places) + 1
            part = self._value[low:high]
            for place, byte in zip(places, data, strict=True):
                part[place - low] = byte
            self._put(low, bytes(part))
        return None

    def __delitem__(self, key: Any, /) -> None:
        self._check()
        raise TypeError("Blob doesn't support item deletion")
