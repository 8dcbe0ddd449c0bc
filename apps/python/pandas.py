# packages: pandas==3.1.2
"""`to_sql` writes a million rows in one transaction, while another thread reads."""

import contextlib
import sqlite3
import threading
import warnings

import numpy as np
import pandas as pd

from _scenario import digest, in_threads, progress, report, scaled

ROWS = scaled(1_000_000)
# pandas warns about a connection that is not an `sqlite3.Connection`.
warnings.simplefilter("error", UserWarning)
random = np.random.default_rng(1)
trips = pd.DataFrame(
    {
        "started": pd.date_range("2025-01-01", periods=ROWS, freq="s", unit="us"),
        "city": random.choice(["Lagos", "Lima", "Łódź"], ROWS),
        "passengers": random.integers(1, 5, ROWS),
        "fare": np.where(random.random(ROWS) < 0.1, np.nan, random.random(ROWS) * 50),
    }
).rename_axis("id")
loaded = threading.Event()


def connect():
    return contextlib.closing(sqlite3.connect("app.db"))


def load():
    chunks = iter(range(ROWS))

    def insert(table, cursor, columns, rows):
        progress(next(chunks), 4)
        return cursor.executemany(table.insert_statement(num_rows=1), list(rows)).rowcount

    try:
        with connect() as db:
            return trips.to_sql("trip", db, if_exists="append", chunksize=ROWS // 4, method=insert)
    finally:
        loaded.set()


def watch():
    with connect() as db:
        while not loaded.wait(0.1):
            assert pd.read_sql("SELECT count(*) AS n FROM trip", db).n[0] in (0, ROWS)


with connect() as db:
    db.execute("PRAGMA journal_mode = WAL")
    trips.head(0).to_sql("trip", db)
    written, _ = in_threads(lambda n: [load, watch][n](), 2)
    chunks = pd.read_sql("SELECT * FROM trip", db, "id", parse_dates="started", chunksize=50_000)
    pd.testing.assert_frame_equal(pd.concat(chunks), trips, check_exact=True)
    query = "SELECT city, count(fare), max(fare) FROM trip WHERE passengers > ? GROUP BY city"
    for passengers in 1, 2:
        pd.read_sql(query, db, params=[passengers]).to_sql("summary", db, if_exists="replace")
    report(written=written, summary=digest(pd.read_sql("SELECT * FROM summary", db).itertuples()))
