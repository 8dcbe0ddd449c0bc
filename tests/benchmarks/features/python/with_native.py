"""Python's synchronous API, beside `sqlite3`."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import cached_property

import quorumlite
import workload as w
from driver import Driver
from protocol import FOLDER, INPUTS, Keys, serve, untimed
from workload import BODY, INSERT, POINT_READ

FEATURES = (
    *w.COMMON,
    *(
        "data_frame",
        "concurrent_reads",
        "concurrent_writes",
        "session_read",
        "session_transaction",
        "savepoints",
    ),
    *("batch", "queue", "blob_write", "blob_read", "vector_search", "backup", "update"),
    *("copy_table", "delete", "create_index", "load", "start_up", "tenants", "migrate"),
    *("create_database", "open_memory"),
)
START_UP = f"""
import quorumlite
with quorumlite.open("node") as node:
    print(node.execute({INSERT!r}, (1, {BODY!r})).rows_affected)
"""


class Native:
    def __init__(self) -> None:
        self.node = quorumlite.open(FOLDER / "node")
        self.threads = ThreadPoolExecutor(w.THREADS)

    def close(self) -> None:
        self.node.close()

    def point_read(self, keys: Keys) -> int:
        node = self.node
        return sum(node.query(POINT_READ, (key,))[0][0] for key in keys)

    def first_row(self, keys: Keys) -> int:
        node = self.node
        return sum(row[0] for key in keys if (row := node.query_one(w.FIRST_ROW, (key,))))

    def join(self, keys: Keys) -> int:
        node = self.node
        return sum(len(list(node.query(w.JOIN, (key % w.AUTHORS + 1,)))) for key in keys)

    def scan(self, keys: Keys) -> int:
        return sum(self.node.query(w.SCAN)[0][1] for _ in keys)

    def rows(self, keys: Keys) -> int:
        return sum(row[0] for _ in keys for row in self.node.query(w.MANY_ROWS))

    def objects(self, keys: Keys) -> int:
        return sum(it.id for _ in keys for it in self.node.query(w.MANY_ROWS, row_type=w.Item))

    def stream(self, keys: Keys) -> int:
        return sum(row[0] for _ in keys for row in self.node.query_stream(w.ALL_ROWS))

    def data_frame(self, keys: Keys) -> int:
        with untimed():
            import polars

        return sum(int(polars.DataFrame(self.node.query(w.MANY_ROWS))["id"].sum()) for _ in keys)

    def text_search(self, keys: Keys) -> int:
        node = self.node
        return sum(len(list(node.query(w.SEARCH, (f"w{key % 1000}",)))) for key in keys)

    @cached_property
    def vectors(self) -> quorumlite.Database:
        with untimed():
            db = self.node.create_database("vectors")
            db.execute(w.CREATE_VECTORS)
            for batch in w.vector_batches():
                db.execute_many(w.INSERT_VECTOR, batch)
        return db

    def vector_search(self, keys: Keys) -> int:
        db = self.vectors
        return sum(row[0] for key in keys for row in db.query(w.NEAREST, (w.vector(key),)))

    def read_transaction(self, keys: Keys) -> int:
        node, check = self.node, 0
        for key in keys:
            with node.transaction(read_only=True) as tx:
                for _ in range(3):
                    check += tx.query(POINT_READ, (key,))[0][0]
        return check

    @cached_property
    def session(self) -> quorumlite.Session:
        return self.node.session()

    def session_read(self, keys: Keys) -> int:
        session = self.session
        return sum(session.execute(POINT_READ, (key,)).rows[0][0] for key in keys)

    def concurrent_reads(self, keys: Keys) -> int:
        with untimed():
            shares = w.thread_keys(keys, w.THREAD_READS)
        return sum(self.threads.map(self.point_read, shares))

    @cached_property
    def tenant_databases(self) -> list[quorumlite.Database]:
        with untimed():
            tenants = [self.node.create_database(f"tenant{n}") for n in range(w.TENANTS)]
            for db in tenants:
                db.execute_script(w.TENANT_SCHEMA)
        return tenants

    def tenants(self, keys: Keys) -> int:
        every = self.tenant_databases
        return sum(db.query(w.TENANT_READ, (1,))[0][0] for _ in keys for db in every)

    def write(self, keys: Keys) -> int:
        node = self.node
        return sum(node.execute(INSERT, (key, BODY)).rows_affected for key in keys)

    def concurrent_writes(self, keys: Keys) -> int:
        return sum(self.threads.map(self.write, w.thread_keys(keys, w.THREAD_READS // 20)))

    def transaction(self, keys: Keys) -> int:
        node, check = self.node, 0
        for key in keys:
            with node.transaction() as tx:
                check += tx.query(POINT_READ, (key,))[0][0]
                check += tx.execute(INSERT, (key, BODY)).rows_affected
        return check

    def session_transaction(self, keys: Keys) -> int:
        session, check = self.session, 0
        for key in keys:
            session.execute("BEGIN IMMEDIATE")
            check += session.execute(POINT_READ, (key,)).rows[0][0]
            check += session.execute(INSERT, (key, BODY)).rows_affected
            session.execute("COMMIT")
        return check

    def inserts(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            with self.node.transaction() as tx:
                check += sum(tx.execute(INSERT, note).rows_affected for note in w.FEW_NOTES)
        return check

    def savepoints(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            with self.node.transaction() as tx:
                for note in w.NOTES[:100]:
                    with tx.savepoint():
                        check += tx.execute(INSERT, note).rows_affected
        return check

    def batch(self, keys: Keys) -> int:
        with untimed():
            batch = [(INSERT, note) for note in w.FEW_NOTES]
        return sum(it.rows_affected for _ in keys for it in self.node.execute_batch(batch))

    def queue(self, keys: Keys) -> int:
        node, check = self.node, 0
        for _ in keys:
            writes = [node.enqueue(INSERT, note) for note in w.FEW_NOTES]
            node.flush()
            with untimed():
                check += sum(write.wait().rows_affected for write in writes)
        return check

    def execute_many(self, keys: Keys) -> int:
        return sum(self.node.execute_many(INSERT, w.NOTES).rows_affected for _ in keys)

    def script(self, keys: Keys) -> int:
        return sum(self.node.execute_script(w.SCRIPT).rows_affected for _ in keys)

    def blob_write(self, keys: Keys) -> int:
        with untimed():
            self.node.execute(w.CREATE_BLOBS)
        return sum(self.node.execute(w.WRITE_BLOB, (w.BLOB,)).rows_affected for _ in keys)

    def blob_read(self, keys: Keys) -> int:
        with untimed():
            self.node.execute(w.CREATE_BLOBS)
            if not self.node.query(w.READ_BLOB):
                self.node.execute(w.WRITE_BLOB, (w.BLOB,))
        return sum(len(self.node.query(w.READ_BLOB)[0][0]) for _ in keys)

    def changed_rows(self, sql: str) -> int:
        return self.node.execute(sql).rows_affected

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
                db = self.node.create_database(w.new_name())
            check += sum(db.migrate(w.MIGRATIONS).applied)
        return check

    def create_database(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            db = self.node.create_database(w.new_name())
            db.execute(w.CREATE_COPY)
            check += len(db.query("SELECT name FROM sqlite_schema"))
        return check

    def backup(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            self.node.database("main").backup(w.BACKUP)
            check += w.discard_backup()
        return check

    def load(self, keys: Keys) -> int:
        check = 0
        for _ in keys:
            with untimed():
                db = self.node.create_database(w.new_name())
            db.load(INPUTS / "items.db")
            with untimed():
                check += db.query_value(w.COUNT_ITEMS)
                self.node.drop_database(db.name)
        return check

    def open_memory(self, keys: Keys) -> int:
        check = 0
        for key in keys:
            with quorumlite.open(":memory:") as node:
                node.execute(w.CREATE_COPY)
                check += node.query_value("SELECT ?", (key,))
        return check

    def start_up(self, keys: Keys) -> int:
        with untimed():
            self.node.close()
        check = w.run_program(START_UP, keys)
        with untimed():
            self.node = quorumlite.open(FOLDER / "node")
        return check


with closing(Driver()) as plain, closing(Native()) as native:
    serve(FEATURES, sqlite=plain, quorumlite=native)
