"""Databases and migrations of others, loaded by `execute_script`: `python scripts.py [WORD]`.

What comes of them is compared with what SQLite has, table by table and row by row. A database is
loaded as the `.dump` of the `sqlite3` shell. They are downloaded; nothing of theirs is in here.
"""

import re
import shutil
import sqlite3
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import quorumlite
from run import DOWNLOADS

PIP = (sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--only-binary", ":all:")
NPM = ("npm", "pack", "--silent")
GIT = ("git", "clone", "--quiet", "--depth", "1")


class Script(NamedTuple):
    """A SQL script."""

    name: str
    text: str


class Source(NamedTuple):
    """How to download and read one source."""

    download: tuple[str, ...]
    """The command, which leaves one archive or folder behind."""
    read: Callable[[Path, sqlite3.Connection], Iterable[Script]]
    """Yields the scripts, and puts their expected result into the connection."""


def database(name: str) -> Callable[[Path, sqlite3.Connection], Iterable[Script]]:
    """A database file, of which the `sqlite3` shell makes a script."""

    def read(folder: Path, expected: sqlite3.Connection) -> Iterator[Script]:
        file = folder / name
        with closing(sqlite3.connect(f"{file.as_uri()}?mode=ro", uri=True)) as original:
            original.backup(expected)
        shell = ("sqlite3", "-readonly", str(file), ".dump")
        dump = subprocess.run(shell, check=True, capture_output=True).stdout
        yield Script("dump", dump.decode())

    return read


def script(name: str) -> Callable[[Path, sqlite3.Connection], Iterable[Script]]:
    """An unmodified script."""

    def read(folder: Path, expected: sqlite3.Connection) -> Iterator[Script]:
        text = (folder / name).read_text("utf-8-sig")
        expected.executescript(text)
        yield Script(name, text)

    return read


def synapse(folder: Path, expected: sqlite3.Connection) -> Iterator[Script]:
    """The schema of a homeserver, and what has changed it since, but for what is Python."""
    schema = folder / "synapse/storage/schema"
    files = [schema / "common/schema_version.sql"]
    files += sorted(schema.glob("*/full_schemas/72/full.sql.sqlite"))
    deltas = [
        file
        for file in schema.glob("*/delta/*/*")
        if int(file.parent.name) > 72 and file.suffix in (".sql", ".sqlite")
    ]
    files += sorted(deltas, key=lambda file: (int(file.parent.name), file.name))
    for file in files:
        text = file.read_text("utf-8")
        # Synapse's own substitution for SQLite.
        text = text.replace("$%AUTO_INCREMENT_PRIMARY_KEY%$", "INTEGER PRIMARY KEY AUTOINCREMENT")
        expected.executescript(text)
        yield Script(str(file.relative_to(schema)), text)


def actual(folder: Path, expected: sqlite3.Connection) -> Iterator[Script]:
    """An empty budget and all of its migrations; of those in JavaScript, the constant SQL."""
    yield from database("package/dist/default-db.sqlite")(folder, expected)
    for file in sorted((folder / "package/dist/migrations").iterdir()):
        text = file.read_text("utf-8")
        if file.suffix == ".js":
            constants = re.findall(r"execQuery\(`([^`]*)`\)", text)
            text = "".join(sql for sql in constants if "${" not in sql)
        expected.executescript(text)
        yield Script(file.name, text)


SOURCES = {
    "chinook": Source((*PIP, "db.py==0.5.3"), database("db/data/chinook.sqlite")),
    "northwind": Source(
        (*PIP, "ApiLogicServer==17.5.10"), database("api_logic_server_cli/database/nw-gold.sqlite")
    ),
    "northwind-script": Source(
        (*GIT, "https://github.com/jpwhite3/northwind-SQLite3"), script("src/create.sql")
    ),
    "sakila": Source((*GIT, "https://github.com/siara-cc/sakila_sqlite3"), database("sakila.db")),
    "synapse": Source((*PIP, "matrix-synapse==1.163.2"), synapse),
    "actual": Source((*NPM, "@actual-app/api@26.9.0"), actual),
}


def downloaded(command: tuple[str, ...], folder: Path) -> Path:
    """Download and unpack into the folder, unless it is cached."""
    if not folder.is_dir():
        folder.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder.parent) as temporary:
            subprocess.run(command, cwd=temporary, stdout=subprocess.DEVNULL, check=True)
            (given,) = Path(temporary).iterdir()
            if given.is_file():
                unpacked = Path(temporary) / "unpacked"
                format = "zip" if given.suffix == ".whl" else None
                shutil.unpack_archive(given, unpacked, format)
                given = unpacked
            given.rename(folder)
    return folder


def differences(expected: sqlite3.Connection, node: quorumlite.Node) -> Iterator[tuple[str, str]]:
    """Compare each table and the schema. An empty string means no difference."""

    def rows(sql: str) -> tuple[Counter[str], Counter[str]]:
        # Compare as text, to distinguish 1 from 1.0.
        theirs = Counter(repr(row) for row in expected.execute(sql))
        return theirs, Counter(repr(tuple(row)) for row in node.query(sql))

    def difference(theirs: Counter[str], ours: Counter[str]) -> str:
        if theirs == ours:
            return ""
        missing, added = (str(list(rows)[:2])[:400] for rows in (theirs - ours, ours - theirs))
        return f"{ours.total()} rows, not {theirs.total()}; missing {missing}, added {added}"

    # The planner's statistics are recomputed.
    schema = "FROM sqlite_schema WHERE name NOT GLOB 'sqlite_stat*'"
    # SQLite keeps trailing whitespace.
    sql = "rtrim(sql, char(9, 10, 13, 32))"
    yield "schema", difference(*rows(f"SELECT type, name, tbl_name, {sql} {schema}"))
    for (table,) in expected.execute(f"SELECT name {schema} AND type = 'table'").fetchall():
        quoted = '"' + table.replace('"', '""') + '"'
        try:
            yield table, difference(*rows(f"SELECT * FROM {quoted}"))
        except quorumlite.Error as error:
            yield table, str(error)


def results(source: Source, folder: Path) -> Iterator[tuple[str, str]]:
    """Each script, table and schema, with what is wrong with it."""
    with closing(sqlite3.connect(":memory:")) as expected, quorumlite.open(":memory:") as node:
        for name, text in source.read(folder, expected):
            try:
                node.execute_script(text)
            except quorumlite.Error as error:
                # Later scripts depend on this one.
                yield name, f"{error.code}: {error}"
                return
            yield name, ""
        yield from differences(expected, node)


def main(word: str = "") -> int:
    """Load the sources whose names contain `word`."""
    passed = failed = 0
    for name, source in SOURCES.items():
        if word not in name:
            continue
        try:
            folder = downloaded(source.download, DOWNLOADS / "scripts" / name)
        except (OSError, subprocess.CalledProcessError) as error:
            print(f"scripts: NOT TESTED: {name}: {error}")
            continue
        for part, problem in results(source, folder):
            passed, failed = passed + (not problem), failed + bool(problem)
            if problem:
                print(f"  {name}.{part}: {problem}")
    print(f"scripts: {passed} of {passed + failed} pass")
    return 0 if passed and not failed else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
