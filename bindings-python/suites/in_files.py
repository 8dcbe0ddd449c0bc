"""A pytest plugin that makes each `sqlite3.connect(":memory:")` open a new file in SUITE_FILES."""

import itertools
import os
import sqlite3
import sys
from typing import Any

import hypothesis

_connect = sqlite3.connect
_numbers = itertools.count()


def connect(database: Any, *args: Any, **options: Any) -> sqlite3.Connection:
    if database == ":memory:":
        database = os.path.join(os.environ["SUITE_FILES"], f"memory{next(_numbers)}.db")
    return _connect(database, *args, **options)


sqlite3.connect = connect
# sqlite-utils would prefer it to sqlite3.
sys.modules["pysqlite3"] = None
# Both runs get the same examples, and have time for their syncs.
hypothesis.settings.register_profile("files", deadline=None, derandomize=True)
hypothesis.settings.load_profile("files")
