"""Usage: calls.py DRIVER SQL. test_single_row.py describes the output."""

import importlib
import sys
from contextlib import closing

name, sql = sys.argv[1:]
driver = importlib.import_module(name)


def connect():
    if name == "apsw":
        return driver.Connection("app.db")
    path = "app.db.quorumlite" if name == "quorumlite.dbapi2" else "app.db"
    return driver.connect(path, isolation_level=None)


calls = {
    "fetchone": lambda db: db.execute(sql).fetchone()[0],
    "fetchall": lambda db: db.execute(sql).fetchall()[0][0],
}
if name == "apsw":
    calls["get"] = lambda db: db.execute(sql).get

for call, run in calls.items():
    with closing(connect()) as db:
        db.execute("PRAGMA foreign_keys = ON")
        try:
            print(f"{call}: {run(db)}")
        except driver.Error as error:
            print(f"{call}: {error}")
