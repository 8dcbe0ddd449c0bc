"""The features as a user of `sqlite3` writes them, whether or not the database is replicated."""

import importlib
import sqlite3
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import cached_property

import workload as w
from protocol import FOLDER, INPUTS, Keys, untimed
from workload import BODY, INSERT, POINT_READ

# What `dbapi2` and `run` measure. They only differ from SQLite below the VFS, so this leaves out
# the features that are mostly conversions.
DRIVER_FEATURES = (
    *("point_read", "join", "scan", "rows", "text_search", "read_transaction", "function"),
    *("concurrent_reads", "write", "transaction", "immediate_read", "execute_many", "blob_write"),
    *("update", "load", "connect"),
)
START_UP = f"""
import sqlite3
db = sqlite3.connect("plain.db")
with db:
    print(db.execute({INSERT!r}, (1, {BODY!r})).rowcount)
db.close()
"""


def connect_to_file(name: str) -> sqlite3.Connection:
    path = FOLDER / ("plain.db" if name == "main" else f"databases/{name}.db")
    return sqlite3.connect(path, isolation_level=None, check_same_thread=False)


class Driver:
    def __init__(self, connect: Callable[[str], sqlite3.Connection] = connect_to_file) -> None:
        """`connect` opens the database of a name in autocommit mode, and creates it if needed."""
        (FOLDER / "databases").mkdir(exist_ok=True)
        self._connect = connect
        self.db = self.open("main")
        self.threads = ThreadPoolExecutor(w.THREADS)

    def open(self, name: str) -> sqlite3.Connection:
        db = self._connect(name)
        db.execute("PRAGMA journal_mode = WAL")
        db.execute("PRAGMA synchronous = FULL")
        return db

    def close(self) -> None:
        """Close every connection to the main database."""
        for db in (self.db, *vars(self).pop("thread_connections", ())):
            db.close()

    def point_read(self, keys: Keys, db: sqlite3.Connection | None = None) -> int:
        db = db or self.db
        return sum(db.execute(POINT_READ, (key,)).fetchall()[0][0] for key in keys)

    def first_row(self, keys: Keys) -> int:
        db = self.db
        return sum(db.execute(w.FIRST_ROW, (key,)).fetchone()[0] for key in keys)

    def join(self, keys: Keys) -> int:
        db = self.db
        return sum(len(db.execute(w.JOIN, (key % w.AUTHORS + 1,)).fetchall()) for key in keys)

    def scan(self, keys: Keys) -> int:
        return sum(self.db.execute(w.SCAN).fetchall()[0][1] for _ in keys)

    def rows(self, keys: Keys) -> int:
        return sum(row[0] for _ in keys for row in self.db.execute(w.MANY_ROWS).fetchall())

    def objects(self, keys: Keys) -> int:
        db, item = self.db, w.Item
        return sum(it.id for _ in keys for it in [item(*row) for row in db.execute(w.MANY_ROWS)])

    def stream(self, keys: Keys) -> int:
        return sum(row[0] for _ in keys for row in self.db.execute(w.ALL_ROWS))

    def data_frame(self, keys: Keys) -> int:
        with untimed():
            import polars

        def read() -> polars.DataFrame:
            cursor = self.db.execute(w.MANY_ROWS)
            names = [column[0] for column in cursor.description]
            return polars.DataFrame(cursor.fetchall(), names, orient="row")

        return sum(int(read()["id"].sum()) for _ in keys)

    def text_search(self, keys: Keys) -> int:
        db = self.db
        return sum(len(db.execute(w.SEARCH, (f"w{key % 1000}",)).fetchall()) for key in keys)

    @cached_property
    def vectors(self) -> sqlite3.Connection:
        with untimed():
            db = self.open("vectors")
            db.enable_load_extension(True)
            importlib.import_module("sqlite_vec").load(db)
            db.execute(w.CREATE_VECTORS)
            for batch in w.vector_batches():
                with db:
                    db.execute("BEGIN")
                    db.executemany(w.INSERT_VECTOR, batch)
        return db

    def vector_search(self, keys: Keys) -> int:
        db = self.vectors
        return sum(row[0] for key in keys for row in db.execute(w.NEAREST, (w.vector(key),)))

    def function(self, keys: Keys) -> int:
        self.db.create_function("plus_one", 1, lambda n: n + 1)
        sql = "SELECT sum(plus_one(id)) FROM item WHERE id <= 10000"
        return sum(self.db.execute(sql).fetchall()[0][0] for _ in keys)

    def read_transaction(self, keys: Keys) -> int:
        db, check = self.db, 0
        for key in keys:
            db.execute("BEGIN")
            for _ in range(3):
                check += db.execute(POINT_READ, (key,)).fetchall()[0][0]
            db.execute("COMMIT")
        return check

    def immediate_read(self, keys: Keys) -> int:
        db, check = self.db, 0
        for key in keys:
            db.execute("BEGIN IMMEDIATE")
            check += db.execute(POINT_READ, (key,)).fetchall()[0][0]
            db.execute("COMMIT")
        return check

    session_read = point_read

    @cached_property
    def thread_connections(self) -> list[sqlite3.Connection]:
        with untimed():
            return [self.open("main") for _ in range(w.THREADS)]

    def concurrent_reads(self, keys: Keys) -> int:
        with untimed():
            shares = w.thread_keys(keys, w.THREAD_READS)
        return sum(self.threads.map(self.point_read, shares, self.thread_connections))

    @cached_property
    def tenant_connections(self) -> list[sqlite3.Connection]:
        with untimed():
            tenants = [self.open(f"tenant{n}") for n in range(w.TENANTS)]
            for db in tenants:
                db.executescript(f"BEGIN; {w.TENANT_SCHEMA} COMMIT")
        return tenants

    def tenants(self, keys: Keys) -> int:
        every = self.tenant_connections
        return sum(db.execute(w.TENANT_READ, (1,)).fetchall()[0][0] for _ in keys for db in every)

    def write(self, keys: Keys) -> int:
        db = self.db
        return sum(db.execute(INSERT, (key, BODY)).rowcount for key in keys)

    def concurrent_writes(self, keys: Keys) -> int:
        """The threads share one connection, which is faster than waiting for SQLite's lock."""
        lock = threading.Lock()

        def write(key: int) -> int:
            with lock:
                return self.db.execute(INSERT, (key, BODY)).rowcount

        shares = w.thread_keys(keys, w.THREAD_READS // 20)
        return sum(self.threads.map(lambda share: sum(map(write, share)), shares))

    def transaction(self, keys: Keys) -> int:
        db, check = self.db, 0
        for key in keys:
            db.execute("BEGIN IMMEDIATE")
            check += db.execute(POINT_READ, (key,)).fetchall()[0][0]
            check += db.execute(INSERT, (key, BODY)).rowcount
            db.execute("COMMIT")
        return check

    session_transaction = transaction

    def inserts(self, keys: Keys) -> int:
        db, check = self.db, 0
        for _ in keys:
            db.execute("BEGIN IMMEDIATE")
            check += sum(db.execute(INSERT, note).rowcount for note in w.FEW_NOTES)
            db.execute("COMMIT")
        return check

    batch = queue = inserts

    def savepoints(self, keys: Keys) -> int:
        db, check = self.db, 0
        for _ in keys:
            db.execute("BEGIN IMMEDIATE")
            for note in w.NOTES[:100]:
                db.execute("SAVEPOINT step")
                check += db.execute(INSERT, note).rowcount
                db.execute("RELEASE step")
            db.execute("COMMIT")
        return check

    def execute_many(self, keys: Keys) -> int:
        db, check = self.db, 0
        for _ in keys:
            db.execute("BEGIN IMMEDIATE")
            check += db.executemany(INSERT, w.NOTES).rowcount
            db.execute("COMMIT")
        return check

    def script(self, keys: Keys) -> int:
        before = self.db.total_changes
        for _ in keys:
            self.db.executescript(f"BEGIN IMMEDIATE; {w.SCRIPT} COMMIT")
        return self.db.total_changes - before

    def blob_write(self, keys: Keys) -> int:
        with untimed():
            self.db.execute(w.CREATE_BLOBS)
        return sum(self.db.execute(w.WRITE_BLOB, (w.BLOB,)).rowcount for _ in keys)

    def blob_read(self, keys: Keys) -> int:
        with untimed():
            self.db.execute(w.CREATE_BLOBS)
            if not self.db.execute(w.READ_BLOB).fetchall():
                self.db.execute(w.WRITE_BLOB, (w.BLOB,))
        return sum(len(self.db.execute(w.READ_BLOB).fetchall()[0][0]) for _ in keys)

    def changed_rows(self, sql: str) -> int:
        return max(0, self.db.execute(sql).rowcount)

    def update(self, keys: Keys) -> int:
        return w.time_statement(self.changed_rows, keys, w.UPDATE)

    def copy_table(self, keys: Keys) -> int:
        return w.time_statement(self.changed_rows, keys, *w.COPY_TABLE)

    def delete(self, keys: Keys) -> int:
        return w.time_statement(self.changed_rows, keys, *w.DELETE)

    def create_index(self, keys: Keys) -> int:
        return w.time_statement(self.changed_rows, keys, *w.CREATE_INDEX)

    def migrate(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            with untimed():
                db = self.open(w.new_name())
            for version, _name, sql in w.MIGRATIONS:
                db.execute("BEGIN IMMEDIATE")
                if db.execute("PRAGMA user_version").fetchall()[0][0] < version:
                    db.execute(sql)
                    db.execute(f"PRAGMA user_version = {version}")
                    check += version
                db.execute("COMMIT")
            with untimed():
                db.close()
        return check

    def create_database(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            with closing(self.open(w.new_name())) as db:
                db.execute(w.CREATE_COPY)
                check += len(db.execute("SELECT name FROM sqlite_schema").fetchall())
        return check

    def backup(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            with closing(sqlite3.connect(w.BACKUP)) as copy:
                self.db.backup(copy)
            check += w.discard_backup()
        return check

    def load(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            with untimed():
                db = self.open(w.new_name())
            with closing(sqlite3.connect(INPUTS / "items.db")) as source:
                source.backup(db)
            with untimed(), closing(db):
                check += db.execute(w.COUNT_ITEMS).fetchall()[0][0]
        return check

    def connect(self, keys: Keys) -> int:
        """Connect, read and close, as PHP does. No other connection is open meanwhile."""
        with untimed():
            self.close()
        check = 0
        for key in keys:
            with closing(self._connect("main")) as db:
                check += self.point_read([key], db)
        with untimed():
            self.db = self.open("main")
        return check

    def open_memory(self, keys: Keys) -> int:
        check = 0
        for key in keys:
            with closing(sqlite3.connect(":memory:")) as db:
                db.execute(w.CREATE_COPY)
                check += db.execute("SELECT ?", (key,)).fetchall()[0][0]
        return check

    def start_up(self, keys: Keys) -> int:
        with untimed():
            self.close()
        check = w.run_program(START_UP, keys)
        with untimed():
            self.db = self.open("main")
        return check
