"""The entry point through which Alembic finds `quorumlite.alembic`.

It is a separate module to avoid a circular import with Alembic.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from alembic.runtime.plugins import Plugin


def setup(plugin: Plugin) -> None:
    """Register the implementation with Alembic."""
    from . import alembic  # noqa: F401
