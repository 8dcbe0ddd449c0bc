"""Makes SQLAlchemy's test plugin create and remove data directories instead of files."""

from __future__ import annotations

import shutil
from typing import Any

import pytest


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    """Register the hooks after that plugin loads and before it runs: the last one wins."""
    from sqlalchemy.dialects.sqlite import provision as theirs  # noqa: F401
    from sqlalchemy.testing import provision

    @provision.post_configure_engine.for_db("sqlite")
    def attach_nothing(url: Any, engine: Any, follower_ident: Any) -> None:
        """The default hook attaches a second file to each connection."""

    @provision.generate_driver_url.for_db("sqlite")
    def keep_url(url: Any, driver: str, query_str: str) -> Any:
        """The default hook converts it to a file name."""
        return url

    @provision.drop_db.for_db("sqlite")
    def remove(cfg: Any, eng: Any, ident: str) -> None:
        """Remove a directory."""
        if eng.url.database:
            shutil.rmtree(eng.url.database, ignore_errors=True)
