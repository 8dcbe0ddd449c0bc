"""The suite's requirements, based on those for SQLite in SQLAlchemy's source package."""

from __future__ import annotations

import importlib.util
import os

from sqlalchemy.testing import exclusions

_spec = importlib.util.spec_from_file_location(
    "sqlalchemy_requirements", os.path.join(os.environ["SQLALCHEMY_SOURCE"], "test/requirements.py")
)
assert _spec is not None
assert _spec.loader is not None
_theirs = importlib.util.module_from_spec(_spec)
_spec.loader.exec_module(_theirs)

_open = property(lambda self: exclusions.open())
_closed = property(lambda self: exclusions.closed())


class Requirements(_theirs.DefaultRequirements):  # type: ignore[misc, name-defined]
    """They go by the driver's name where it is about what every driver of SQLite has."""

    emulated_lastrowid = _open
    emulated_lastrowid_even_with_sequences = _open
    dbapi_lastrowid = _open
    # Each schema is an attached file there.
    schemas = _closed
    # They find one by the names of drivers that they know.
    server_side_cursors = _closed
    # A connection has them; the suite has not been run with these yet.
    create_temp_table_as = _closed
    temporary_tables = _closed
    temp_table_names = _closed
    temp_table_reflection = _closed
    temp_table_reflect_indexes = _closed
    temporary_views = _closed
