"""`quorumlite.dbapi2` in the process of its node, beside `sqlite3`."""

import sqlite3
from contextlib import closing

import quorumlite
from driver import DRIVER_FEATURES, Driver
from protocol import FOLDER, serve
from quorumlite import dbapi2

with quorumlite.open(FOLDER / "node") as node:

    def connect(name: str) -> sqlite3.Connection:
        database = node if name == "main" else node.create_database(name)
        return dbapi2.connect(database, isolation_level=None, check_same_thread=False)

    with closing(Driver()) as plain, closing(Driver(connect)) as replicated:
        serve(DRIVER_FEATURES, sqlite=plain, quorumlite=replicated)
