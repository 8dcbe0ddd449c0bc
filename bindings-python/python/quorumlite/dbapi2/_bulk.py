"""Groups the parameters of ``executemany`` into batches."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any

from .._quorumlite import are_plain
from ._types import plain_types

# The number of rows per write.
_BATCH = 4096


def batches(items: Iterable[Any], bound: Callable[[Any], Any]) -> Iterator[list[Any]]:
    """Yield batches of bound values. As in SQLite, the items before an error still run."""
    plain, left = plain_types(), iter(items)
    fixed = plain - {bytearray}
    while True:
        batch: list[Any] = []
        some: Iterable[Any] = islice(left, _BATCH)
        # A generator may yield the same list repeatedly with different values.
        if type(items) in (list, tuple):
            some = list(some)
            if are_plain(some, tuple(plain)):
                batch, some = some, ()
        try:
            for item in some:
                is_fixed = type(item) in (tuple, list) and fixed.issuperset(map(type, item))
                batch.append(tuple(item) if is_fixed else _copy_buffers(bound(item)))
        except Exception:
            if batch:
                yield batch
            raise
        if not batch:
            return
        yield batch


def _copy_buffers(values: Any) -> Any:
    """Copy the buffers among them, which a generator may fill again."""
    for position in values.keys() if type(values) is dict else range(len(values)):
        if isinstance(values[position], (bytearray, memoryview)):
            values[position] = bytes(values[position])
    return values
