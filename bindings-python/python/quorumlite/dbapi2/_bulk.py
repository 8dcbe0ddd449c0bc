"""Groups the parameters of ``executemany`` into batches."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from sys import getsizeof
from typing import Any

from .._quorumlite import plain_size
from ._types import adapts_plain

# The limits of one batch. A larger row is a batch by itself.
_MAX_ROWS = 4096
_MAX_BYTES = 1 << 20


def batches(items: Iterable[Any], bound: Callable[[Any], Any]) -> Iterator[list[Any]]:
    """Yield batches of bound values. As in SQLite, the items before an error still run."""
    batch: list[Any] = []
    total, adapted_plain = 0, adapts_plain()
    try:
        for item in items:
            size = None if adapted_plain else plain_size(item)
            if size is None:
                values = _copy_buffers(bound(item))
                size = sum(map(getsizeof, values.values() if type(values) is dict else values))
            else:
                # A generator may yield the same list repeatedly with different values.
                values = tuple(item)
            total += size
            if (total > _MAX_BYTES and batch) or len(batch) == _MAX_ROWS:
                yield batch
                batch, total = [], size
            batch.append(values)
    except Exception:
        if batch:
            yield batch
        raise
    if batch:
        yield batch


def _copy_buffers(values: Any) -> Any:
    """Copy the buffers among them, which a generator may fill again."""
    for position in values.keys() if type(values) is dict else range(len(values)):
        if isinstance(values[position], (bytearray, memoryview)):
            values[position] = bytes(values[position])
    return values
