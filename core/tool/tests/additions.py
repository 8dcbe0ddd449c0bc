"""Uses the parts of the VFS that plain SQLite lacks, so that differential.py cannot compare them.

They are its SQL functions, the table of conditions, and the native API's access to a connection.
test_pages_differential.py runs this under `quorumlite run --database replicated/`.
"""

import sqlite3
from contextlib import closing

import quorumlite


def check_fails(db: sqlite3.Connection, statement: str) -> None:
    try:
        db.execute(statement)
    except sqlite3.OperationalError:
        return
    raise AssertionError(f"{statement} has succeeded")


with closing(sqlite3.connect("replicated/a.db", isolation_level=None)) as db:
    db.execute("CREATE TABLE t(v)")
    db.execute("INSERT INTO t VALUES (uuid()), (uuid7()), (NULL), (''), (1), (datetime())")
    assert db.execute("SELECT count(*) FROM t WHERE v REGEXP '^.{8}-'").fetchone() == (2,)
    check_fails(db, "SELECT 'a' REGEXP '('")
    check_fails(db, "SELECT * FROM quorumlite_conditions")
    check_fails(db, "INSERT INTO quorumlite_conditions DEFAULT VALUES")

    with quorumlite.open("replicated/.quorumlite", database="a.db", timeout=600) as node:
        with node.lock("job", ttl=600) as lock:
            guard = lock.guard
            db.executescript(f"""
                BEGIN; {guard};
                SAVEPOINT inner_part; {guard}; ROLLBACK TO inner_part; RELEASE inner_part;
                DELETE FROM t; COMMIT
            """)
        check_fails(db, guard)
        for mode in "immediate", "optimistic":
            with node.transaction(mode=mode, idle_timeout=600, total_timeout=600) as transaction:
                transaction.execute("INSERT INTO t VALUES (uuid7() || random() || datetime())")
        print(len(node.query("SELECT * FROM t")), "rows")
