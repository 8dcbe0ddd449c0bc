"""An INSERT of one row, run for many: as few statements as possible."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import TYPE_CHECKING, Any

from .._quorumlite import are_plain
from ._types import plain_types

if TYPE_CHECKING:
    from .._quorumlite import NativeSession, Operation, TransactionResult

_NAME = r"""(?:\w+|"[^"]+"|`[^`]+`|\[[^]]+])"""
# A single row of nothing but parameters, all with names or all without.
_ONE_ROW = re.compile(
    rf"""\s* (?:REPLACE | INSERT (?:\s+OR\s+(?:ABORT|IGNORE|REPLACE))?) \s+INTO\s+
    {_NAME} (?:\s*\.\s*{_NAME})? \s* (?:\([^()?:@$]*\))? \s*
    VALUES \s* \( \s* (\? (?:\s*,\s*\?)* | [:@$]\w+ (?:\s*,\s*[:@$]\w+)*) \s* \) [\s;]*""",
    re.IGNORECASE | re.VERBOSE,
)
# So many values go in one statement: more of them gain nothing.
_VALUES = 500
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


def _parameters(sql: str) -> tuple[str, tuple[str, ...]]:
    """Take it apart into what stands before its row, and the parameters; none if it is another."""
    match = _ONE_ROW.fullmatch(sql)
    if match is None:
        return "", ()
    return sql[: sql.rindex("(", 0, match.start(1))], tuple(re.split(r"\s*,\s*", match[1]))


def start(session: NativeSession, sql: str, batch: list[Any]) -> Operation[list[TransactionResult]]:
    """Begin one write that does what ``sql`` does with each item of a batch.

    Raises:
        ValueError: Not all items have the parameters of the statement.
    """
    before, names = _parameters(sql)
    together = _VALUES // len(names) if names else 0
    is_named = together > 0 and names[0] != "?"
    if together < 2 or (is_named and any(type(values) is not dict for values in batch)):
        return session.execute_batch([(sql, values) for values in batch])
    rows = [[values[name] for name in names] for values in batch] if is_named else batch
    row = f"({','.join('?' * len(names))})"
    texts = []
    # Powers of two: a table has few texts of statements then, which stay compiled.
    size, left = 1 << (together.bit_length() - 1), len(rows)
    while left:
        size = min(size, 1 << (left.bit_length() - 1))
        texts += [(before + ",".join([row] * size), size)] * (left // size)
        left %= size
    return session.execute_rows(texts, rows, len(names))
