"""An INSERT of one row, run for many: as few statements as possible."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any

from .._quorumlite import are_plain
from ._types import plain_types

# As many rows go in one write.
_BATCH = 4096


def batches(items: Iterable[Any], bound: Callable[[Any], Any]) -> Iterator[list[Any]]:
    """Give what is bound for the items. Those before an error come first, as in SQLite."""
    plain, left = plain_types(), iter(items)
    fixed = plain - {bytearray}
    while True:
        batch: list[Any] = []
        some: Iterable[Any] = islice(left, _BATCH)
        # A generator may give one list again and again, with other values.
        if type(items) in (list, tuple):
            some = list(some)
            if are_plain(some, tuple(plain)):
                batch, some = some, ()
        try:
            for item in some:
                is_fixed = type(item) in (tuple, list) and fixed.issuperset(map(type, item))
                batch.append(tuple(item) if is_fixed else _as_of_now(bound(item)))
        except Exception:
            if batch:
                yield batch
            raise
        if not batch:
            return
        yield batch


def _as_of_now(values: Any) -> Any:
    """Copy the buffers among them, which a generator may fill again."""
    for place in values.keys() if type(values) is dict else range(len(values)):
        if isinstance(values[place], (bytearray, memoryview)):
            values[place] = bytes(values[place])
    return values
