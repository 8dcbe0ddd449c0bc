"""A pytest plugin that redirects `sqlite://` to Quorumlite."""

from __future__ import annotations

from sqlalchemy.dialects import registry

for name in ("sqlite", "sqlite.pysqlite"):
    registry.register(name, "quorumlite.sqlalchemy", "Dialect")
