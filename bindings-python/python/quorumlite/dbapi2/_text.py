"""SQL text, as far as it has to be looked at here: where a statement begins and ends."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any

# None of these patterns can fail after it has begun to match, so none looks at anything twice.
_BLANKS = re.compile(r"(?:[\s\ufeff]+|--[^\n]*|/\*[\s\S]*?(?:\*/|\Z)|;)*")
_WORD = re.compile(r"\w*")
_SPECIAL = re.compile(r"""'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^]]*]?|--[^\n]*|/\*[\s\S]*?(?:\*/|\Z)|;""")


def _after(pattern: re.Pattern[str], sql: str, at: int) -> int:
    found = pattern.match(sql, at)
    return at if found is None else found.end()


def _words(sql: str, at: int) -> Iterator[str]:
    while True:
        begin = _after(_BLANKS, sql, at)
        at = _after(_WORD, sql, begin)
        yield sql[begin:at].upper()


def first_keyword(sql: str) -> str:
    """Give the word that a statement begins with, in capitals; nothing where there is none."""
    return next(_words(sql, 0))


def is_blank(sql: str) -> bool:
    """Tell whether there is nothing but blanks and comments."""
    return _after(_BLANKS, sql, 0) == len(sql)


def _is_trigger(sql: str, at: int) -> bool:
    words = _words(sql, at)
    if next(words) != "CREATE":
        return False
    word = next(words)
    return (next(words) if word in ("TEMP", "TEMPORARY") else word) == "TRIGGER"


def statements(script: str) -> Iterator[tuple[str, bool]]:
    """Cut a script into its statements; the last one may lack its end, which is said with each."""
    start = after = 0
    is_trigger: bool | None = None
    for special in _SPECIAL.finditer(script):
        if special[0] != ";":
            continue
        if is_trigger is None:
            is_trigger = _is_trigger(script, start)
        # The statements inside a trigger have ends of their own; its own one comes after END.
        last = first_keyword(script[after : special.start()]) if is_trigger else "END"
        after = special.end()
        if last == "END":
            yield script[start:after], True
            start, is_trigger = after, None
    if _after(_BLANKS, script, start) < len(script):
        yield script[start:], False


def complete_statement(statement: str) -> bool:
    """Tell whether a text ends with the end of a statement, for programs that read from people."""
    ends = [is_complete for _, is_complete in statements(statement)]
    return bool(ends) and ends[-1]


# What may hold something that looks like a parameter, or a parameter.
_PARAMETER = re.compile(
    r"""'[^']*'|"[^"]*"|`[^`]*`|\[[^]]*]|--[^\n]*|/\*.*?\*/|\w[\w$]*|(\?\d*|[:@$]\w+)""", re.DOTALL
)


def expanded(sql: str, values: Sequence[Any] | dict[str, Any]) -> str:
    """Write the values in the places of the parameters, for people to read."""
    places: dict[object, int] = {}
    last = 0

    def written(match: re.Match[str]) -> str:
        nonlocal last
        if not (name := match[1]):
            return match[0]
        numbered = name[0] == "?" and name != "?"
        place = (
            int(name[1:])
            if numbered
            else places.setdefault(last if name == "?" else name, last + 1)
        )
        last = max(last, place)
        try:
            return _literal(values[name] if isinstance(values, dict) else values[place - 1])
        except LookupError:
            return name

    return _PARAMETER.sub(written, sql) if values else sql


def _literal(value: Any) -> str:
    if isinstance(value, str):
        return "'" + value.replace("'", "''") + "'"
    if isinstance(value, int | float):
        return str(+value).replace("nan", "NULL").replace("inf", "Inf")
    return "NULL" if value is None else f"x'{bytes(value).hex()}'"
