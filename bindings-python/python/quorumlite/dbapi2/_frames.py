"""Reads parameter rows from data frames, Arrow tables and NumPy arrays.

They are recognized by their methods, so none of these packages is required.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from .._errors import ProgrammingError

Names = Callable[[], tuple[str | None, ...]]
"""Returns the parameters of a statement."""


def rows_of(data: Any, names: Names) -> Any:
    """Return the rows of a table, and all else as it is.

    Columns belong to parameters by name where these have names, and in their order otherwise.
    """
    kind = type(data)
    if hasattr(kind, "__array__") and hasattr(kind, "tolist"):
        return _python_values(data)
    if not hasattr(kind, "__arrow_c_stream__"):
        return data
    if hasattr(kind, "iter_rows"):  # polars
        return _chosen(data.columns, data.get_columns(), names)
    if hasattr(kind, "itertuples"):  # pandas
        columns = [_pandas_values(data.iloc[:, i]) for i in range(data.shape[1])]
        return _chosen([str(name) for name in data.columns], columns, names)
    if hasattr(kind, "to_pylist"):  # pyarrow
        return _chosen(data.schema.names, [column.to_pylist() for column in data.columns], names)
    return data


def scalar(value: Any) -> Any:
    """Return NumPy's single values as Python's: SQLite would store their bytes."""
    return _python_values(value) if getattr(value, "shape", None) == () else value


def _python_values(array: Any) -> Any:
    # Nanoseconds would be bare numbers.
    return (array.astype("datetime64[us]") if array.dtype.kind == "M" else array).tolist()


def _pandas_values(column: Any) -> list[Any]:
    """Return Python values, with None for missing data."""
    missing = column.isna()
    return [
        None if gone else value.to_pydatetime() if hasattr(value, "to_pydatetime") else value
        for value, gone in zip(column, missing, strict=True)
    ]


def _chosen(found: Sequence[str], columns: Sequence[Iterable[Any]], names: Names) -> Iterable[Any]:
    parameters = [name[1:] for name in names() if name and not name.startswith("?")]
    if not parameters:
        return zip(*columns, strict=True)
    by_name = dict(zip(found, columns, strict=True))
    missing = [name for name in parameters if name not in by_name]
    if missing:
        raise ProgrammingError(f"the table has no column for {', '.join(missing)}")
    chosen = zip(*(by_name[name] for name in parameters), strict=True)
    return (dict(zip(parameters, row, strict=True)) for row in chosen)
