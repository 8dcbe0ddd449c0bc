"""`Statement`: classifies a statement and binds its parameters."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import fields, is_dataclass
from typing import TYPE_CHECKING, Any, ClassVar, Protocol, TypeAlias, final

from .._errors import ProgrammingError
from .._quorumlite import first_keyword
from .._results import StatementInfo
from ._types import stored

if TYPE_CHECKING:
    from typing_extensions import Self


class Dataclass(Protocol):
    """An object of a dataclass."""

    __dataclass_fields__: ClassVar[dict[str, Any]]


class Table(Protocol):
    """A table that others can read by Apache Arrow's interface."""

    def __arrow_c_stream__(self, requested_schema: Any = None) -> Any: ...


Parameters: TypeAlias = Sequence[Any] | Mapping[str, Any] | Dataclass
"""A sequence binds to ``?``, a mapping or a dataclass to ``:name``."""

ManyParameters: TypeAlias = Iterable[Parameters] | Table
"""Parameters for each of many calls."""

Describe: TypeAlias = Callable[[str], StatementInfo]
"""Passed per call, because a statement that referred to its connection would keep it open."""

_CHANGES = frozenset(("INSERT", "UPDATE", "DELETE", "REPLACE"))
_READS = frozenset(("SELECT", "VALUES", "EXPLAIN", "PRAGMA"))
# A lock's guard and a feed's acknowledgement must commit together with the writes after them.
_GUARD = re.compile(r"PRAGMA quorumlite_(lock_held|feed_ack_once)")
_TO = re.compile(r"\bTO\b", re.IGNORECASE)


@final
class Statement:
    """The text of a statement; calling a connection makes one."""

    __slots__ = ("_names", "begins", "changes_rows", "commits", "is_blank", "keyword", "sql")

    sql: str
    keyword: str
    """The first keyword, in upper case."""
    is_blank: bool
    """Whether there is nothing to run."""
    changes_rows: bool
    """Whether it has a ``rowcount``."""
    begins: bool
    """Whether an implicit transaction begins before it."""
    commits: bool
    """Whether it is COMMIT or END."""
    _names: tuple[str | None, ...] | None

    def __new__(cls) -> Self:
        name = f"{cls.__module__}.{cls.__name__}"
        raise TypeError(f"cannot create '{name}' instances: call a connection")

    @classmethod
    def _of(cls, sql: str) -> Self:
        if not isinstance(sql, str):
            raise TypeError(f"a statement must be str, not {type(sql).__name__}")
        sql.encode()  # A lone surrogate is refused as Python does it.
        if "\0" in sql:
            raise ProgrammingError("the query contains a null character")
        statement = object.__new__(cls)
        statement.sql = sql
        keyword = first_keyword(sql)
        statement.keyword = keyword or ""
        statement.is_blank = keyword is None
        statement.changes_rows = keyword in _CHANGES
        statement.begins = keyword in _CHANGES or (keyword == "PRAGMA" and bool(_GUARD.search(sql)))
        statement.commits = keyword in ("COMMIT", "END")
        statement._names = None
        return statement

    @property
    def rolls_back(self) -> bool:
        """Whether it rolls back the whole transaction, rather than to a savepoint."""
        return self.keyword == "ROLLBACK" and not _TO.search(self.sql)

    def only_reads(self, describe: Describe) -> bool:
        """Whether ``executemany`` refuses it."""
        if self.keyword == "WITH":
            return describe(self.sql).read_only
        return self.keyword in _READS

    def names(self, describe: Describe) -> tuple[str | None, ...]:
        """List its parameters: the name with its prefix, if one has a name."""
        # They are in the text, so they stay when the schema changes.
        if self._names is None:
            self._names = describe(self.sql).parameters
        return self._names

    def bound(self, parameters: Parameters, describe: Describe) -> list[Any] | dict[str, Any]:
        """Convert ``parameters`` for the session."""
        # As CPython has it: whatever can be indexed is a sequence, unless it says that it is none.
        if isinstance(parameters, Mapping):
            return self._by_name(parameters, self.names(describe))
        sequence: Any = parameters
        if not hasattr(type(parameters), "__getitem__"):
            if not is_dataclass(parameters) or isinstance(parameters, type):
                raise ProgrammingError("parameters are of unsupported type")
            values = {field.name: getattr(parameters, field.name) for field in fields(parameters)}
            return self._by_name(values, self.names(describe))
        # By index, as an adapter may change the list.
        return [stored(sequence[i], i + 1) for i in range(len(sequence))]

    def by_position(self, values: list[Any], describe: Describe) -> dict[str, Any] | None:
        """Name the values of a sequence, where all parameters have names: `sqlite3` allows that."""
        names = self.names(describe)
        if len(names) != len(values):
            raise ProgrammingError(
                "Incorrect number of bindings supplied. The current statement uses "
                f"{len(names)}, and there are {len(values)} supplied."
            )
        named = {name: value for name, value in zip(names, values, strict=True) if name}
        return named if len(named) == len(values) else None

    def _by_name(
        self, parameters: Mapping[str, Any], names: tuple[str | None, ...]
    ) -> dict[str, Any]:
        values = {}
        for position, name in enumerate(names, 1):
            if name is None:
                raise ProgrammingError(
                    f"Binding {position} has no name, but you supplied a dictionary (which has "
                    "only names)."
                )
            try:
                value = parameters[name[1:]]
            except LookupError:
                raise ProgrammingError(
                    f"You did not supply a value for binding parameter {name}."
                ) from None
            values[name] = stored(value, f"'{name}'")
        return values
