"""A pytest plugin that makes every `sqlite3.connect` open Quorumlite, also for `:memory:`."""

from __future__ import annotations

import os
import shutil
import sqlite3
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import hypothesis
import pytest
import quorumlite
from quorumlite import dbapi2


@pytest.fixture(autouse=True)
def _use_quorumlite(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Give each file a node until the test ends. As after `install`, the file exists too."""
    nodes: dict[Path, quorumlite.Node] = {}

    def connect(database: Any, *args: Any, **options: Any) -> dbapi2.Connection:
        if os.fspath(database).startswith((":memory:", "file:")):
            return dbapi2.connect(database, *args, **options)
        file = Path(database).resolve()
        if file not in nodes or not file.exists():
            file.touch()
            folder = tempfile.mkdtemp()
            stack.callback(shutil.rmtree, folder)
            nodes[file] = stack.enter_context(quorumlite.open(folder))
        return dbapi2.connect(nodes[file], *args, **options)

    with ExitStack() as stack:
        monkeypatch.setattr(sqlite3, "connect", connect)
        yield


# An example that opens a node can exceed the default deadline on a busy machine.
hypothesis.settings.register_profile("untimed", deadline=None)
hypothesis.settings.load_profile("untimed")
# sqlite-utils would prefer it to sqlite3.
sys.modules["pysqlite3"] = None
vars(sqlite3).update(
    sqlite_version=dbapi2.sqlite_version, sqlite_version_info=dbapi2.sqlite_version_info
)
