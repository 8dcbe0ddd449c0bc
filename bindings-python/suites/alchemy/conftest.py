"""SQLAlchemy's test plugin."""

from __future__ import annotations

import pytest

pytest.register_assert_rewrite("sqlalchemy.testing.assertions")

from sqlalchemy.testing import config  # noqa: E402
from sqlalchemy.testing.plugin.pytestplugin import *  # noqa: E402, F403


@pytest.fixture(scope="session", autouse=True)
def schema() -> None:
    """Some tests use a second schema without checking for schema support."""
    for configuration in config.Config.all_configs():
        configuration.test_schema = "main"
    config.test_schema = "main"
