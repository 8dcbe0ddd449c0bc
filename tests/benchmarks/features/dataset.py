"""The data that every worker starts with, and the SQL that they all run."""

import csv
import hashlib
import json
import os
import shutil
import sqlite3
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from random import Random

SIZES = {"small": 1_000, "large": 500_000}
SQL = {
    "point_read": "SELECT id, title, price FROM item WHERE id = ?",
    "first_row": "SELECT id, title FROM item WHERE id >= ?",
    "join": "SELECT item.id, title, name FROM item JOIN author ON author.id = item.author"
    " WHERE item.author = ?",
    "scan": "SELECT count(*), sum(length(body)) FROM item WHERE price >= 0",
    "rows": "SELECT id, author, title, price FROM item WHERE id <= 10000",
    "stream": "SELECT id, author, title, price FROM item",
    "text_search": "SELECT rowid FROM search WHERE search MATCH ? LIMIT 20",
    "insert": "INSERT INTO note(author, body) VALUES (?, ?)",
}
ITEM = """CREATE TABLE item(
    id INTEGER PRIMARY KEY, author INTEGER NOT NULL, title TEXT NOT NULL, price REAL NOT NULL,
    body TEXT NOT NULL)"""
OTHER_TABLES = """
    CREATE INDEX item_author ON item(author);
    CREATE TABLE author(id INTEGER PRIMARY KEY, name TEXT NOT NULL);
    INSERT INTO author SELECT DISTINCT author, 'author ' || author FROM item ORDER BY author;
    CREATE TABLE note(id INTEGER PRIMARY KEY, author INTEGER, body TEXT);
    CREATE VIRTUAL TABLE search USING fts5(title, body);
    INSERT INTO search SELECT title, body FROM item WHERE id IN (SELECT id FROM author);
    PRAGMA journal_mode = WAL;
"""
WORDS = [f"w{n}" for n in range(1000)]
# The most rows of `items.csv` and `items.sql`.
TEXT_ROWS = 100_000

type Item = tuple[int, int, str, float, str]


def generate_items(rows: int) -> Iterator[Item]:
    """An item has about 200 bytes. Each author has ten, which are far apart."""
    random = Random(0)
    for key in range(1, rows + 1):
        title, body = (" ".join(random.choices(WORDS, k=words)) for words in (4, 36))
        yield key, key * 7919 % (rows // 10) + 1, title, random.randrange(10_000) / 4, body


def write_database(path: Path, items: list[Item], script: str = "") -> None:
    with closing(sqlite3.connect(path)) as db, db:
        db.execute(ITEM)
        db.executemany("INSERT INTO item VALUES (?, ?, ?, ?, ?)", items)
        db.executescript(script)


def write_inputs(folder: Path, rows: int) -> None:
    items = list(generate_items(rows))
    write_database(folder / "plain.db", items, OTHER_TABLES)
    # 55 MB in the large size.
    write_database(folder / "items.db", items[: rows // 2])
    with (folder / "items.csv").open("w", newline="") as file:
        header = "id", "author", "title", "price", "body"
        csv.writer(file).writerows([header, *items[:TEXT_ROWS]])
    inserts = [f"INSERT INTO item VALUES{item!r};" for item in items[:TEXT_ROWS]]
    (folder / "items.sql").write_text("\n".join(["BEGIN;", f"{ITEM};", *inserts, "COMMIT;\n"]))


def cached_inputs(cache: Path, rows: int) -> Path:
    """The folder's name depends on this file's text, so a changed recipe makes new data."""
    recipe = hashlib.sha256(Path(__file__).read_bytes()).hexdigest()[:12]
    inputs = cache / f"inputs-{rows}-{recipe}"
    if not inputs.exists():
        for outdated in cache.glob(f"inputs-{rows}-*"):
            shutil.rmtree(outdated)
        partial = inputs.with_suffix(".partial")
        partial.mkdir(parents=True)
        write_inputs(partial, rows)
        partial.rename(inputs)
    return inputs


def copy_to_disk(source: str | Path, target: str | Path) -> None:
    """Sync the copy, or the kernel would write it during a measurement."""
    shutil.copy(source, target)
    with open(target, "rb") as file:
        os.fsync(file.fileno())


def read_into_memory(folder: Path) -> None:
    """Put the databases into the kernel's cache, or one side might be timed with disk reads."""
    for path in folder.rglob("*.db"):
        with path.open("rb") as file:
            while file.read(1 << 20):
                pass


class Dataset:
    """The data of one size. The node is not cached, because its files depend on the build."""

    def __init__(self, cache: Path, scratch: Path, rows: int, tool: Path) -> None:
        self.inputs, self.scratch = cached_inputs(cache, rows), scratch
        self.workload = {"rows": rows, "sql": SQL, "inputs": str(self.inputs), "tool": str(tool)}
        self.node = scratch / f"node-{rows}"
        load: list[str | Path] = [tool, "load", self.node, self.inputs / "plain.db"]
        subprocess.run(load, check=True, stdout=subprocess.DEVNULL)

    @contextmanager
    def copy(self, *, with_node: bool) -> Iterator[Path]:
        """Yield a new folder for a worker."""
        with tempfile.TemporaryDirectory(dir=self.scratch) as name:
            folder = Path(name)
            (folder / "workload.json").write_text(json.dumps(self.workload))
            copy_to_disk(self.inputs / "plain.db", folder / "plain.db")
            if with_node:
                shutil.copytree(self.node, folder / "node", copy_function=copy_to_disk)
            yield folder
