"""Compares CPU time with that of `sqlite3`, on one node: `make bench-orm`.

The times include all threads. Each driver has its own process, and the two take turns, so that
both see the same machine load. `sqlite3` runs in WAL mode with `synchronous=FULL`.
"""

import argparse
import contextlib
import datetime
import importlib
import multiprocessing
import random
import sqlite3
import statistics
import tempfile
import time
from array import array
from concurrent.futures import ProcessPoolExecutor

ROWS = 100
CREATED = datetime.datetime(2026, 1, 2, 3, 4, 5)
# The highest acceptable multiple of sqlite3's CPU time.
TARGETS = {"read": 1.1, "transaction": 1.5, "search": 1.2}
SCHEMA = f"""
    PRAGMA journal_mode = WAL;
    CREATE TABLE account(id INTEGER PRIMARY KEY, name TEXT, balance INTEGER, created DATETIME);
    CREATE TABLE payment(id INTEGER PRIMARY KEY, account_id INTEGER, amount INTEGER);
    WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT {ROWS})
    INSERT INTO account SELECT i, 'account ' || i, 0, '{CREATED}' FROM n;
"""


def driver(replicated):
    return importlib.import_module("quorumlite.dbapi2") if replicated else sqlite3


# In each ORM, a read gets an account by its key. A transaction also updates it and adds a payment.


def with_sqlalchemy(path, replicated, _options):
    from sqlalchemy import create_engine
    from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

    class Base(DeclarativeBase):
        id: Mapped[int] = mapped_column(primary_key=True)

    class Account(Base):
        __tablename__ = "account"
        name: Mapped[str]
        balance: Mapped[int]
        created: Mapped[datetime.datetime]

    class Payment(Base):
        __tablename__ = "payment"
        account_id: Mapped[int]
        amount: Mapped[int]

    engine = create_engine(f"{'sqlite+quorumlite' if replicated else 'sqlite'}:///{path}")

    def read(key):
        with Session(engine) as session:
            return session.get(Account, key).created

    def transaction(key):
        with Session(engine) as session, session.begin():
            account = session.get(Account, key)
            account.balance += 1
            session.add(Payment(account_id=key, amount=1))
            return account.balance

    return {"read": read, "transaction": transaction}


def with_django(path, replicated, _options):
    import django
    from django.conf import settings
    from django.db import models
    from django.db.transaction import atomic

    engine = "quorumlite.django" if replicated else "django.db.backends.sqlite3"
    database = {"ENGINE": engine, "NAME": path}
    settings.configure(DATABASES={"default": database}, USE_TZ=False)
    django.setup()

    class Account(models.Model):
        name = models.TextField()
        balance = models.IntegerField()
        created = models.DateTimeField()

        class Meta:
            app_label, db_table = "bank", "account"

    class Payment(models.Model):
        account_id = models.IntegerField()
        amount = models.IntegerField()

        class Meta:
            app_label, db_table = "bank", "payment"

    def transaction(key):
        with atomic():
            account = Account.objects.get(id=key)
            account.balance += 1
            account.save()
            Payment.objects.create(account_id=key, amount=1)
            return account.balance

    return {"read": lambda key: Account.objects.get(id=key).created, "transaction": transaction}


def with_peewee(path, replicated, _options):
    import peewee

    peewee.sqlite3 = driver(replicated)
    db = peewee.SqliteDatabase(path)

    class Account(db.Model):
        name = peewee.TextField()
        balance = peewee.IntegerField()
        created = peewee.DateTimeField()

    class Payment(db.Model):
        account_id = peewee.IntegerField()
        amount = peewee.IntegerField()

    def transaction(key):
        with db.atomic():
            account = Account.get_by_id(key)
            account.balance += 1
            account.save()
            Payment.create(account_id=key, amount=1)
            return account.balance

    return {"read": lambda key: Account.get_by_id(key).created, "transaction": transaction}


def with_vectors(path, replicated, options):
    """Quorumlite's sqlite-vec is part of the native API."""
    if replicated:
        import quorumlite

        db = quorumlite.open(path).session()
    else:
        import sqlite_vec

        has_extensions = hasattr(sqlite3.Connection, "enable_load_extension")
        module = sqlite3 if has_extensions else importlib.import_module("pysqlite3")
        db = module.connect(path, isolation_level=None)
        db.enable_load_extension(True)
        sqlite_vec.load(db)
    generator = random.Random(0)

    def vector():
        return array("f", [generator.random() for _ in range(options.dimensions)]).tobytes()

    db.execute(f"CREATE VIRTUAL TABLE item USING vec0(embedding float[{options.dimensions}])")
    for start in range(0, options.vectors, 1000):
        db.execute("BEGIN")
        for _ in range(min(1000, options.vectors - start)):
            db.execute("INSERT INTO item(embedding) VALUES (?)", [vector()])
        db.execute("COMMIT")
    queries = [vector() for _ in range(ROWS)]
    nearest = "SELECT rowid FROM item WHERE embedding MATCH ? AND k = 10"

    def search(key):
        result = db.execute(nearest, [queries[key]])
        return {row[0] for row in (result.rows if replicated else result)}

    return {"search": search}


LIBRARIES = {
    "sqlalchemy": with_sqlalchemy,
    "django": with_django,
    "peewee": with_peewee,
    "sqlite-vec": with_vectors,
}
# Those of this worker process.
operations = {}


def prepare(library, path, replicated, options):
    """Create the database in a worker, and return the names of the operations."""
    with contextlib.closing(driver(replicated).connect(path)) as db:
        db.executescript(SCHEMA)
    operations.update(LIBRARIES[library](path, replicated, options))
    return list(operations)


def measure(name, calls):
    """Return the CPU microseconds per call, and the results."""
    operation, start = operations[name], time.process_time()
    results = [operation(i % ROWS) for i in range(calls)]
    return (time.process_time() - start) / calls * 1e6, results


def compare(library, options):
    """Print a table row for each operation, with the medians of its rounds."""
    context = multiprocessing.get_context("spawn")
    with (
        tempfile.TemporaryDirectory(dir=options.dir) as folder,
        ProcessPoolExecutor(1, context) as plain,
        ProcessPoolExecutor(1, context) as node,
    ):
        plain.submit(prepare, library, f"{folder}/plain.db", False, options).result()
        for name in node.submit(prepare, library, f"{folder}/node.db", True, options).result():
            calls = options.searches if name == "search" else options.calls
            rounds = []
            for _ in range(options.rounds + 1):
                theirs, expected = plain.submit(measure, name, calls).result()
                ours, results = node.submit(measure, name, calls).result()
                if results != expected:
                    raise SystemExit(f"{library} {name}: the drivers return different results")
                rounds.append((theirs, ours, ours / theirs))
            # The first round fills the caches.
            theirs, ours, ratio = map(statistics.median, zip(*rounds[1:], strict=True))
            times = f"{theirs:,.0f} | {ours:,.0f} | {ratio:.2f}"
            print(f"| {library} {name} | {times} | {TARGETS[name]} |", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=LIBRARIES, default=LIBRARIES)
    parser.add_argument("--dir", help="where to create the databases")
    # Short rounds keep a change in the machine's speed from affecting only one driver.
    parser.add_argument("--rounds", type=int, default=61)
    parser.add_argument("--calls", type=int, default=75, help="ORM calls per round")
    parser.add_argument("--searches", type=int, default=1, help="searches per round")
    parser.add_argument("--vectors", type=int, default=100_000)
    parser.add_argument("--dimensions", type=int, default=384)
    options = parser.parse_args()
    print("| CPU time | sqlite3, µs | Quorumlite, µs | ratio | target |\n|---|--:|--:|--:|--:|")
    for library in options.only:
        compare(library, options)


if __name__ == "__main__":
    main()
