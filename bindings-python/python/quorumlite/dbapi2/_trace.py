"""Formats a statement and its values for the trace callback."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from .._quorumlite import split_at_parameters


def expanded(sql: str, values: Sequence[Any] | dict[str, Any]) -> str:
    """Replace each parameter that has a value with a literal. The result is only for display."""
    segments = []
    for text, index in split_at_parameters(sql):
        if index is not None:
            with suppress(LookupError):
                text = _literal(values[text] if isinstance(values, dict) else values[index])
        segments.append(text)
    return "".join(segments)


def _literal(value: Any) -> str:
    if isinstance(value, str):
        return "'" + value.replace("'", "''") + "'"
    if isinstance(value, int | float):
        return str(+value).replace("nan", "NULL").replace("inf", "Inf")
    return "NULL" if value is None else f"x'{bytes(value).hex()}'"
