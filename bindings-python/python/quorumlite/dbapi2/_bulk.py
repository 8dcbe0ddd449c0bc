"""An INSERT of one row, run for many: as few statements as possible."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice
from typing import Any

from ._types import plain_types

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
_BATCH = 1024


def batches(items: Iterable[Any], bound: Callable[[Any], Any]) -> Iterator[list[Any]]:
    """Give what is bound for the items. Those before an error come first, as in SQLite."""
    plain, left = plain_types(), iter(items)
    while True:
        batch: list[Any] = []
        some: Iterable[Any] = islice(left, _BATCH)
        # A generator may give one list again and again, with other values.
        if type(items) in (list, tuple):
            some = list(some)
            are_rows = {tuple, list}.issuperset(map(type, some))
            if are_rows and plain.issuperset(map(type, chain.from_iterable(some))):
                batch, some = some, ()
        try:
            for item in some:
                is_plain = type(item) in (tuple, list) and plain.issuperset(map(type, item))
                batch.append(tuple(item) if is_plain else bound(item))
        except Exception:
            if batch:
                yield batch
            raise
        if not batch:
            return
        yield batch


def _parameters(sql: str) -> tuple[str, tuple[str, ...]]:
    """Take it apart into what stands before its row, and the parameters; none if it is another."""
    match = _ONE_ROW.fullmatch(sql)
    if match is None:
        return "", ()
    return sql[: sql.rindex("(", 0, match.start(1))], tuple(re.split(r"\s*,\s*", match[1]))


def joined(sql: str, batch: list[Any]) -> list[tuple[str, Any]]:
    """Give statements with their parameters that do what ``sql`` does with each item of a batch."""
    before, names = _parameters(sql)
    together = _VALUES // len(names) if names else 0
    if together < 2 or len(batch) < 2:
        return [(sql, values) for values in batch]
    if names[0] == "?":
        if dict in map(type, batch) or set(map(len, batch)) != {len(names)}:
            return [(sql, values) for values in batch]
        rows = batch
    else:
        if any(type(values) is not dict for values in batch):
            return [(sql, values) for values in batch]
        rows = [[values[name] for name in names] for values in batch]
    row = f"({','.join('?' * len(names))})"
    statements = []
    # Powers of two: a table has few texts of statements then, which stay compiled.
    size, first = 1 << (together.bit_length() - 1), 0
    while first < len(rows):
        size = min(size, 1 << ((len(rows) - first).bit_length() - 1))
        some = rows[first : first + size]
        statements.append((before + ",".join([row] * size), [*chain.from_iterable(some)]))
        first += size
    return statements
