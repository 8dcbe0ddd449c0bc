"""Generates programs, and runs each step on plain SQLite and on the VFS.

    quorumlite run --database replicated/ -- python differential.py DRIVER FIRST_SEED COUNT

A program that gives different results is shrunk and printed. There are three kinds, because
the VFS has WAL mode's concurrency in every journal mode:

- `single`: one connection, which uses every journal mode on both sides.
- `turns`: three connections with rollback journals, whose transactions do not overlap.
- `overlap`: three connections whose transactions overlap. Plain SQLite stays in WAL mode, while
  those on the VFS use every journal mode.
"""

import contextlib
import itertools
import random
import reprlib
import shutil
import sqlite3
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import apsw

KINDS = ["single", "turns", "overlap"]
JOURNALS = ["delete", "truncate", "persist", "memory"]
PAGE_SIZES = [512, 1024, 4096, 8192, 65536]
# c.db is for backups. outside.db is never replicated.
FILES = ["a.db", "b.db", "c.db", "outside.db"]
COLUMNS = "(id INTEGER PRIMARY KEY, n DEFAULT 0 CHECK (n < 1000), v)"
STEPS = 60

# The number of a connection, the name of a method of `Client`, and its arguments.
Step = tuple[Any, ...]
TABLES = ["main.t", "main.u", "aux.t", "temp.t"]
CREATE = [("sql", f"CREATE TABLE IF NOT EXISTS {table}{COLUMNS}") for table in TABLES]
READS = ["BEGIN", *(f"SELECT * FROM {table}" for table in TABLES)]
SETUP: list[Step] = [CREATE[0], ("attach",), *CREATE[1:]]


class Failure(NamedTuple):
    code: int
    message: str


BUSY = Failure(apsw.SQLITE_BUSY, "database is locked")
STALE = Failure(apsw.SQLITE_BUSY_SNAPSHOT, "database is locked")


def generate_write(r: random.Random, table: str, verb: str = "") -> str:
    """A statement that contains `verb` and violates no constraint."""
    size = r.choice([5, 5, 60, 900, 5000])
    value = f"printf('%d%.*c', id, {size}, '{r.choice('abcdé')}')"
    some = f"id % {r.randint(1, 5)} = 0"
    rows = f"WITH s(id) AS (SELECT {r.randint(1, 30)} UNION ALL SELECT id + 1 FROM s LIMIT 25)"
    statements = [
        f"{rows} REPLACE INTO {table} SELECT id, id, {value} FROM s",
        f"{rows} INSERT OR IGNORE INTO {table} SELECT id, 0, {value} FROM s",
        f"INSERT INTO {table}(v) VALUES ({r.randint(0, 999)}) RETURNING id, n",
        f"UPDATE {table} SET n = {r.randint(2, 99)} WHERE id = {r.randint(1, 30)}",
        f"UPDATE {table} SET v = {value} WHERE {some}",
        f"DELETE FROM {table} WHERE {some}",
    ]
    return r.choice([statement for statement in statements if verb in statement])


def generate_steps(r: random.Random, kind: str) -> list[Step]:
    """Some steps for one connection, without its number."""

    def sql(*statements: str) -> list[Step]:
        return [("sql", statement) for statement in statements]

    schema, name = r.choice(TABLES + TABLES[:2] + TABLES[:1]).split(".")
    stored = r.choice(["main", "main", "aux"])
    savepoint = r.choice("pq")
    table, write = f"{schema}.{name}", generate_write(r, f"{schema}.{name}")
    read = f"SELECT * FROM {table}"
    spill = f"PRAGMA {schema}.cache_size = 1"
    few = f"UPDATE {table} SET n = 7 WHERE id IN (SELECT id FROM {table} LIMIT {r.randint(1, 4)})"
    mode = r.choice(JOURNALS + ["wal"] * (0 if kind == "turns" else 3))
    peer = r.choice(FILES[2:])
    # Larger than what the VFS keeps in memory.
    large = 5_000_000 if r.random() < 0.1 else 100_000
    setting = r.choice(
        [
            f"cache_size = {r.choice([1, 1, 10, 2000])}",
            f"secure_delete = {r.randint(0, 1)}",
            f"synchronous = {r.randint(0, 3)}",
            f"user_version = {r.randint(0, 3)}",
            f"auto_vacuum = {r.randint(0, 2)}",
            f"incremental_vacuum({r.randint(0, 9)})",
            f"journal_size_limit = {r.choice([-1, 0, 5000])}",
            f"max_page_count = {r.choice([40, 1000000, 1000000])}",
            f"wal_autocheckpoint = {r.choice([0, 1, 1000])}",
        ]
    )
    question = r.choice(["page_count", "freelist_count", "page_size", "quick_check", "auto_vacuum"])
    alteration = r.choice(
        [
            f"CREATE INDEX {schema}.{name}_n ON {name}(n, substr(v, 1, 200))",
            f"DROP INDEX {schema}.{name}_n",
            f"ALTER TABLE {table} RENAME v TO v",
            f"ANALYZE {schema}",
        ]
    )
    edit = "UPDATE sqlite_master SET sql = replace(sql, 'DEFAULT 0', 'DEFAULT  0')"
    choices = [
        (20, sql(write)),
        (8, sql(read)),
        (4, sql("BEGIN", read)),
        (3, sql(r.choice(["BEGIN", "BEGIN IMMEDIATE", "BEGIN EXCLUSIVE"]), write)),
        (7, sql("COMMIT")),
        (3, sql("ROLLBACK")),
        (3, sql(f"SAVEPOINT {savepoint}", write)),
        (3, sql(f"{r.choice(['ROLLBACK TO', 'RELEASE'])} {savepoint}")),
        (2, sql("SAVEPOINT p", write, "ROLLBACK TO p", "RELEASE p")),
        (4, sql(spill, r.choice(["BEGIN", read]), "SAVEPOINT p", few, "ROLLBACK TO p", "COMMIT")),
        (2, sql(f"UPDATE OR {r.choice(['ABORT', 'FAIL', 'ROLLBACK'])} {table} SET n = id * 50")),
        (2, sql(f"REPLACE INTO {table} SELECT * FROM {r.choice(['main', 'aux', 'temp'])}.t")),
        (1, sql(f"REPLACE INTO {table} VALUES (1, 1, zeroblob({large}))")),
        (1, sql(f"DROP TABLE {table}", f"CREATE TABLE {table}{COLUMNS}")),
        (3, sql(alteration)),
        (1, sql("PRAGMA writable_schema = ON", edit, "PRAGMA writable_schema = RESET")),
        (6, sql(f"PRAGMA {stored}.{setting}")),
        (3, sql(f"PRAGMA {stored}.{question}")),
        (2, sql(f"VACUUM {stored}")),
        (1, [*sql("DETACH aux"), ("attach",)]),
        (1, SETUP),
        (6, [("data_version",)]),
        (5, [("journal_mode", stored, mode)]),
        (1, [("without_journal", generate_write(r, "main.t"))]),
        (1, [("locking_mode", r.choice(["", "= NORMAL", "= EXCLUSIVE"]))]),
        (3, [("start_cursor", read)]),
        (1, [("start_blob", stored, r.randint(1, 9))]),
        (4, [("fetch", r.choice([1, 10, 1000]))]),
        (2, [("write_blob", stored, r.randint(1, 9), r.randint(0, 255))]),
        (2, [("backup", peer, r.choice([-1, 5]), r.choice(["", generate_write(r, "main.u")]))]),
        (1, [("restore", peer, r.choice([-1, 5]))]),
        (1, [("vacuum_into", peer)]),
        (2, [("checkpoint", r.choice(["PASSIVE", "FULL", "RESTART", "TRUNCATE"]))]),
        (2, [("open", r.choice(["", "", "mode=ro", "cache=shared"])), *SETUP]),
    ]
    if kind == "overlap":
        choices.append((2, [("read_live",)]))
    else:
        operation = r.choice(["delete", "rename", "copy", "read_immutable"])
        move = r.choice(["rename", "copy"])
        choices += [
            (1, [(move, "a.db", peer), *SETUP, *sql(write), (move, peer, "a.db"), *SETUP]),
            (2, sql(f"PRAGMA {stored}.page_size = {r.choice(PAGE_SIZES)}", f"VACUUM {stored}")),
            (1, [(operation, *r.sample(FILES, 2)), *SETUP]),
        ]
    return r.choices([steps for _, steps in choices], [weight for weight, _ in choices])[0]


def generate_stale_write(r: random.Random, n: int) -> list[Step]:
    """Another connection commits between a read and a write of connection `n`."""
    other = (n + r.randint(1, 2)) % 3
    read, changed, written = (r.choice(TABLES[:2]) for _ in range(3))
    change = f"UPDATE {changed} SET n = {r.randint(2, 99)} WHERE id % 20 = {r.randrange(20)}"
    begin = r.choice(
        [("sql", "BEGIN"), ("sql", "BEGIN"), ("start_cursor", f"SELECT * FROM {read}")]
    )
    return [
        *((it, "finish", "COMMIT") for it in (n, other)),
        (n, *begin),
        (n, "sql", f"SELECT * FROM {read}"),
        (other, "sql", change),
        (n, "sql", generate_write(r, written)),
        (n, "sql", f"SELECT * FROM {changed}"),
    ]


def generate(seed: int) -> tuple[str, list[Step]]:
    r, kind = random.Random(seed), KINDS[seed % len(KINDS)]
    numbers = range(1 if kind == "single" else 3)
    shares = kind != "single" and r.random() < 0.2
    program: list[Step] = [(n, "open", "cache=shared" if shares and n else "") for n in numbers]
    program += [
        (0, "sql", f"PRAGMA page_size = {r.choice(PAGE_SIZES)}"),
        (0, "sql", f"PRAGMA auto_vacuum = {r.randint(0, 2)}"),
        (0, "sql", f"PRAGMA encoding = '{r.choice(['UTF-8'] * 6 + ['UTF-16le', 'UTF-16be'])}'"),
    ]
    if kind == "single":
        program.append((0, "journal_mode", "main", r.choice([*JOURNALS, "wal"])))
    for n in numbers:
        program += [(n, *step) for step in SETUP]
        program.append((n, "sql", f"PRAGMA cache_size = {r.choice([1, 2000])}"))
        program += [(n, "journal_mode", "main", r.choice(JOURNALS))] * (r.random() < 0.4)
    program += [(0, "sql", generate_write(r, table, "REPLACE")) for table in TABLES]
    # A later VACUUM would change the page size only where there is no WAL.
    program.append((0, "sql", "PRAGMA page_size = 0"))
    n, may_write = 0, False
    for _ in range(STEPS):
        if kind != "single" and r.random() < 0.25:
            # Most writers commit first, because each refused lock takes time.
            program += [(n, "sql", "COMMIT")] * (may_write and r.random() < 0.9)
            n, may_write = r.choice(numbers), False
        steps = generate_steps(r, kind)
        may_write |= any(step[0] == "sql" and step[1] not in READS for step in steps)
        program += [(n, *step) for step in steps]
        if kind == "overlap" and r.random() < 0.08:
            program += generate_stale_write(r, n)
    return kind, program


def attempt(action: Any, *arguments: Any) -> Any:
    try:
        return action(*arguments)
    except sqlite3.Error as error:
        return Failure(getattr(error, "sqlite_errorcode", 0), str(error))
    except apsw.Error as error:
        # After a backup, this error has the message of an earlier one.
        message = BUSY.message if isinstance(error, apsw.BusyError) else str(error)
        return Failure(getattr(error, "extendedresult", 0), message)


def query(db: Any, statement: str, *parameters: Any) -> list[Any]:
    return list(db.execute(statement, parameters))


class Side:
    """The files and connections of plain SQLite, or of the VFS."""

    def __init__(self, driver: str, kind: str, folder: str, is_plain: bool) -> None:
        self.driver, self.kind, self.is_plain = driver, kind, is_plain
        self.folder = Path(tempfile.mkdtemp(dir=folder)).resolve()
        self.outside = Path(tempfile.mkdtemp(dir=".")).resolve()
        self.clients = [Client(self) for _ in range(3)]

    def path(self, name: str) -> Path:
        return (self.outside if name == "outside.db" else self.folder) / name

    def connect(self, name: str, parameters: str = "") -> Any:
        vfs = "unix" if self.is_plain else "quorumlite"
        uri = f"{self.path(name).as_uri()}?vfs={vfs}&{parameters}"
        if self.driver == "sqlite3":
            return sqlite3.connect(uri, uri=True, timeout=0, isolation_level=None)
        flags = apsw.SQLITE_OPEN_READWRITE | apsw.SQLITE_OPEN_CREATE | apsw.SQLITE_OPEN_URI
        return apsw.Connection(uri, flags)

    def prepare(self, name: str) -> None:
        """Intended: readers and a writer do not block each other, as in WAL mode."""
        # outside.db may be a copy of a replicated file, which is in WAL mode.
        mode = "delete" if name == "outside.db" else "wal"
        if has_pages(self.path(name)) and (
            mode != "wal" or (self.is_plain and self.kind == "overlap")
        ):
            with contextlib.closing(self.connect(name)) as db:
                attempt(query, db, f"PRAGMA journal_mode = {mode}")

    def content(self, name: str, parameters: str = "") -> Any:
        with contextlib.closing(self.connect(name, f"mode=rw&{parameters}")) as db:
            pragmas = ["integrity_check", "page_size", "page_count", "freelist_count", "encoding"]
            pragmas += ["auto_vacuum", "user_version", "schema_version"]
            content = {pragma: query(db, f"PRAGMA {pragma}") for pragma in pragmas}
            content["schema"] = query(db, "SELECT * FROM sqlite_master")
            tables = [row[1] for row in content["schema"] if row[0] == "table"]
            return content | {table: query(db, f"SELECT * FROM {table}") for table in tables}

    def close(self) -> None:
        for client in self.clients:
            client.close()


def has_pages(path: Path) -> bool:
    return path.exists() and path.stat().st_size > 0


class Client:
    """A connection to a.db. Its methods are the steps of programs."""

    def __init__(self, side: Side) -> None:
        self.side = side
        self.db: Any = None
        self.cursors: list[Any] = []
        self.version = None
        self.parameters = ""

    def open(self, parameters: str = "") -> None:
        self.close()
        self.side.prepare("a.db")
        self.db, self.parameters = self.side.connect("a.db", parameters), parameters

    def close_cursors(self) -> None:
        while self.cursors:
            self.cursors.pop().close()

    def finish(self, ending: str = "ROLLBACK") -> Any:
        self.close_cursors()
        return self.db and self.db.in_transaction and self.sql(ending)

    def close(self) -> None:
        if self.db:
            self.finish()
            self.db.close()
        self.db = self.version = None

    def is_idle(self) -> bool:
        return not self.cursors and not (self.db and self.db.in_transaction)

    def sql(self, statement: str) -> Any:
        return query(self.db, statement)

    def attach(self) -> None:
        if not any(row[1] == "aux" for row in self.sql("PRAGMA database_list")):
            self.side.prepare("b.db")
            query(self.db, "ATTACH ? AS aux", str(self.side.path("b.db")))

    def data_version(self) -> bool:
        before, self.version = self.version, self.sql("PRAGMA data_version")
        return before != self.version

    def journal_mode(self, schema: str, mode: str) -> Any:
        return self.sql(f"PRAGMA {schema}.journal_mode = {mode}")

    def locking_mode(self, assignment: str) -> Any:
        return self.sql(f"PRAGMA locking_mode {assignment}")

    def without_journal(self, statement: str) -> Any:
        """A rollback is undefined in this mode, so it lasts for one statement that succeeds."""
        if not self.is_idle() or self.parameters:
            return None
        self.sql("PRAGMA main.max_page_count = 1000000")
        if self.side.is_plain and self.side.kind == "overlap":
            return self.sql(statement)
        ((before,),) = self.sql("PRAGMA main.journal_mode")
        self.journal_mode("main", "off")
        try:
            return self.sql(statement)
        finally:
            self.journal_mode("main", before)

    def start_cursor(self, statement: str) -> Any:
        def rows() -> Iterator[Any]:
            with contextlib.closing(self.db.cursor()) as cursor:
                yield from cursor.execute(statement)

        self.cursors.append(rows())
        return self.fetch(1)

    def blob(self, schema: str, row: int, writes: bool) -> Any:
        ((row,),) = self.sql(f"SELECT coalesce(min(id), 0) FROM {schema}.t WHERE id >= {row}")
        if self.side.driver == "sqlite3":
            return self.db.blobopen("t", "v", row, readonly=not writes, name=schema)
        return self.db.blob_open(schema, "t", "v", row, writes)

    def start_blob(self, schema: str, row: int) -> Any:
        def parts() -> Iterator[bytes]:
            with self.blob(schema, row, writes=False) as blob:
                yield from iter(lambda: blob.read(300), b"")

        self.cursors.append(parts())
        return self.fetch(1)

    def fetch(self, count: int) -> Any:
        if not self.cursors:
            return None
        cursor = self.cursors.pop()
        rows = list(itertools.islice(cursor, count))
        self.cursors += [cursor] * (len(rows) == count)
        return rows

    def write_blob(self, schema: str, row: int, byte: int) -> None:
        with self.blob(schema, row, writes=True) as blob:
            # Text stays valid in each encoding.
            size = len(blob.read())
            blob.seek(0)
            blob.write(bytes([65 + byte % 26]) * size)

    def copy_pages(self, source: Any, target: Any, pages: int, meanwhile: str = "") -> Any:
        results = []

        def progress(status: int = 0, *_: int) -> None:
            if status in (apsw.SQLITE_BUSY, apsw.SQLITE_LOCKED):
                raise sqlite3.OperationalError("the backup would wait")
            if meanwhile and not results:
                results.append(attempt(self.sql, meanwhile))

        if self.side.driver == "sqlite3":
            source.backup(target, pages=pages, progress=progress)
        else:
            with target.backup("main", source, "main") as backup:
                while not backup.step(pages):
                    progress()
        return results

    def backup(self, name: str, pages: int, meanwhile: str) -> Any:
        self.side.prepare(name)
        with contextlib.closing(self.side.connect(name)) as target:
            return self.copy_pages(self.db, target, pages, meanwhile if self.is_idle() else "")

    def restore(self, name: str, pages: int) -> Any:
        if not has_pages(self.side.path(name)):
            return None
        self.side.prepare(name)
        with contextlib.closing(self.side.connect(name)) as source:
            return self.copy_pages(source, self.db, pages)

    def vacuum_into(self, name: str) -> Any:
        self.side.path(name).unlink(missing_ok=True)
        query(self.db, "VACUUM INTO ?", str(self.side.path(name)))
        return self.side.content(name)

    def checkpoint(self, mode: str) -> Any:
        """Intended: the numbers of frames are not those of the real WAL."""
        if self.parameters == "mode=ro":
            # Plain SQLite would fail to write.
            return None
        ((is_busy, _, _),) = self.sql(f"PRAGMA main.wal_checkpoint({mode})")
        if is_busy or not all(client.is_idle() for client in self.side.clients):
            return None
        shutil.copyfile(self.side.path("a.db"), self.side.path("outside.db"))
        return self.side.content("outside.db")

    def read_live(self) -> Any:
        return self.side.content("a.db", "vfs=unix")

    def read_immutable(self, name: str, _: str) -> Any:
        self.side.close()
        return self.side.content(name, "immutable=1")

    def delete(self, name: str, _: str) -> None:
        self.side.close()
        self.side.path(name).unlink(missing_ok=True)

    def rename(self, name: str, target: str, move: Any = Path.replace) -> None:
        self.side.close()
        if self.side.path(name).exists():
            move(self.side.path(name), self.side.path(target))

    def copy(self, name: str, target: str) -> None:
        self.rename(name, target, shutil.copyfile)


class DifferenceError(Exception):
    def __init__(self, what: Any, plain: Any, vfs: Any) -> None:
        if isinstance(plain, dict) and isinstance(vfs, dict):
            key = next(key for key in [*plain, *vfs] if plain.get(key) != vfs.get(key))
            what, plain, vfs = (what, key), plain.get(key), vfs.get(key)
        plain, vfs = (
            repr(it) if isinstance(it, Failure) else reprlib.repr(it) for it in (plain, vfs)
        )
        super().__init__(f"{what}\n  plain: {plain}\n  VFS:   {vfs}")


def expect(what: Any, plain: Any, vfs: Any) -> None:
    if plain != vfs:
        raise DifferenceError(what, plain, vfs)


class Comparison:
    """Runs one program on both sides."""

    def __init__(self, driver: str, kind: str) -> None:
        self.kind = kind
        self.sides = Side(driver, kind, ".", True), Side(driver, kind, "replicated", False)
        self.last = 0
        self.content: Any = None
        # Since their last `data_version`, another connection has changed the content.
        self.outdated: set[int] = set()
        # Since then, they have rolled back, changed their journal mode or moved their snapshot.
        self.dropped_cache: set[Client] = set()
        # The steps of each connection's transaction, with their results on the VFS.
        self.history: list[list[tuple[Step, Any]]] = [[], [], []]

    def call(self, side: int, step: Step) -> Any:
        client = self.sides[side].clients[step[0]]
        result = attempt(getattr(client, step[1]), *step[2:])
        if isinstance(result, Failure) or "ROLLBACK" in str(step) or "journal" in step[1]:
            self.dropped_cache.update(self.sharers(client))
        return result

    def both(self, *step: Any) -> None:
        expect(step, self.call(0, step), self.call(1, step))

    def run(self, program: list[Step]) -> None:
        try:
            for step in program:
                self.step(step)
            for name in FILES:
                self.check_file(name)
        finally:
            for side in self.sides:
                side.close()
                shutil.rmtree(side.folder)
                shutil.rmtree(side.outside)

    def check_file(self, name: str) -> None:
        plain, vfs = self.sides
        plain.close()
        expected = attempt(plain.content, name)
        for client in vfs.clients:
            client.finish()
        expect(f"the live {name}", expected, attempt(vfs.content, name, "vfs=unix"))
        expect(f"the content of {name}", expected, attempt(vfs.content, name))
        if isinstance(expected, dict):
            expect(f"the integrity of {name}", [("ok",)], expected["integrity_check"])

    def step(self, step: Step) -> None:
        n, method = step[:2]
        plain, vfs = (side.clients[n] for side in self.sides)
        if n != self.last:
            self.switch_to(n)
        if not plain.db and method != "open":
            self.both(n, "open")
            self.both(n, "attach")
        if plain.db and not self.align_modes(step):
            return
        if plain.is_idle():
            self.history[n].clear()
        page_sizes = {name: self.page_size(name) for name in FILES[:2]}
        expected = self.call(0, step)
        if expected == STALE and plain.parameters == "cache=shared":
            # `repeat` cannot end the snapshot, which belongs to several connections.
            self.both(n, "finish")
            return
        actual = self.call(1, step)
        if expected == STALE and actual != STALE:
            expected = self.repeat(step, actual)
        if method == "data_version":
            expected = self.data_version(n, expected, actual)
        expect(step, expected, actual)
        expect((step, "is idle"), plain.is_idle(), vfs.is_idle())
        self.history[n].append((step, actual))
        if any(size != self.page_size(name) for name, size in page_sizes.items() if size):
            # Intended: after a change of the page size, other connections must be opened again.
            for side, other in itertools.product(self.sides, {0, 1, 2} - {n}):
                side.clients[other].close()

    def switch_to(self, n: int) -> None:
        if self.kind == "turns":
            self.both(self.last, "finish", "COMMIT")
        before, self.content = self.content, attempt(self.sides[0].content, "a.db")
        if before != self.content:
            self.outdated |= {0, 1, 2} - {self.last}
        self.last = n

    def align_modes(self, step: Step) -> bool:
        """Intended: no mode blocks readers. Returns whether both sides run `step`."""
        n, method = step[:2]
        if method == "locking_mode" and self.kind != "single":
            return False
        if self.kind == "overlap":
            self.sides[0].prepare("a.db")
            self.sides[0].prepare("b.db")
        if self.kind == "overlap" and method == "journal_mode":
            # Entering or leaving WAL mode is a commit, which would make other snapshots stale.
            is_idle = all(client.is_idle() for client in self.sides[1].clients)
            if is_idle and self.call(0, (n, "sql", f"PRAGMA {step[2]}.page_count")) != [(0,)]:
                self.call(1, step)
                self.dropped_cache.update(self.sides[1].clients)
            return False
        return True

    def data_version(self, n: int, expected: Any, actual: Any) -> Any:
        """Intended: it ignores commits without effect, and may change if the cache is dropped."""
        client = self.sides[1].clients[n]
        may_stay = n not in self.outdated or not client.is_idle()
        may_change = client in self.dropped_cache
        if expected is True:
            self.outdated.discard(n)
        if client.is_idle():
            self.dropped_cache.discard(client)
        is_allowed = (expected, actual) == (True, False) and may_stay
        is_allowed |= (expected, actual) == (False, True) and may_change
        return actual if is_allowed else expected

    def page_size(self, name: str) -> bytes:
        with contextlib.suppress(FileNotFoundError), self.sides[0].path(name).open("rb") as file:
            return file.read(18)[16:]
        return b""

    def sharers(self, client: Client) -> list[Client]:
        shared = [it for it in client.side.clients if it.parameters == "cache=shared"]
        return shared if client in shared else [client]

    def repeat(self, step: Step, actual: Any) -> Any:
        """Intended: a stale transaction may write if what it has read is still current.

        Plain SQLite runs it again from the start, and each step must give the same result.
        """
        n = step[0]
        plain, vfs = (side.clients[n] for side in self.sides)
        self.dropped_cache.add(vfs)
        if not plain.db.in_transaction:
            self.both(n, "close_cursors")
        elif any(it[1] != "sql" or "aux" in it[2] for it, _ in self.history[n]):
            self.both(n, "finish")
            return actual
        else:
            plain.finish()
            for earlier, result in self.history[n]:
                if result not in (BUSY, STALE):
                    expect((earlier, "again"), self.call(0, earlier), result)
        return self.call(0, step)


def difference(driver: str, kind: str, program: list[Step]) -> str | None:
    try:
        Comparison(driver, kind).run(program)
    except DifferenceError as error:
        return str(error)
    return None


def shrink(driver: str, kind: str, program: list[Step]) -> list[Step]:
    """Remove ever shorter runs of steps, as long as a difference remains."""
    size = len(program) // 2
    while size:
        for start in reversed(range(0, len(program), size)):
            shorter = program[:start] + program[start + size :]
            if difference(driver, kind, shorter):
                program = shorter
        size //= 2
    return program


def main(driver: str, first: str, count: str) -> int:
    if driver == "apsw":
        from quorumlite import _quorumlite

        with contextlib.closing(apsw.Connection(":memory:")) as db:
            db.enable_load_extension(True)
            db.load_extension(_quorumlite.__file__)
    for seed in range(int(first), int(first) + int(count)):
        kind, program = generate(seed)
        if found := difference(driver, kind, program):
            print(f"seed {seed} ({kind}) differs at {found}", flush=True)
            program = shrink(driver, kind, program)
            print("Shrunk:", *program, difference(driver, kind, program), sep="\n")
            return 1
    print(f"{count} programs agree")
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
