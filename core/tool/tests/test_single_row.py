"""What each driver's single-row call does when the commit of `INSERT ... RETURNING` fails.

docs/reference/compatibility.md publishes the results: change it with the expectations here.

The programs in single_row/ run a statement once with each call of their driver. For each they print
a line with its name, a colon, and the first value or the error. On plain SQLite the commit fails
because of a deferred foreign key, and under `quorumlite run` because of `max_database_bytes`.
"""

import os
import shutil
import sqlite3
import subprocess
import sys
from collections.abc import Collection, Sequence
from contextlib import closing
from pathlib import Path

import pytest
import quorumlite
from harness import HANG
from test_run_drivers import RUN, call, count_rows, install_from_npm, require

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="uses Debian's packages")
slow = pytest.mark.slow

PROGRAMS = Path(__file__).with_name("single_row")
MAX_BYTES = 100_000
CREATE = """CREATE TABLE t(
    id INTEGER PRIMARY KEY, v DEFAULT 7, padding, parent REFERENCES t DEFERRABLE INITIALLY DEFERRED
)"""
VALID = "INSERT INTO t DEFAULT VALUES RETURNING v"
ORPHAN = "INSERT INTO t(parent) VALUES (-1) RETURNING v"
TOO_LARGE = f"INSERT INTO t(padding) VALUES (zeroblob({MAX_BYTES})) RETURNING v"
SEVERAL_TOO_LARGE = TOO_LARGE.replace("VALUES", "VALUES (1), (2),")
# Deno's tag store has the first instead of SQLite's message. The second is rusqlite's `query_one`.
OTHER_ERRORS = ["statement has been finalized", "Query returned more than one row"]


@pytest.fixture(autouse=True)
def in_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("QUORUMLITE_MAX_DATABASE_BYTES", str(MAX_BYTES))
    with closing(sqlite3.connect("app.db")) as db:
        db.execute(CREATE)


def results(*command: object) -> dict[str, str]:
    output = subprocess.check_output(list(map(str, command)), text=True, timeout=5 * HANG)
    return dict(line.split(": ", 1) for line in output.splitlines())


def silent_calls(command: Sequence[object], error: str) -> set[str]:
    """The calls that return the row. All others must report `error`."""
    found = results(*command)
    for result in found.values():
        assert result in ("7", *OTHER_ERRORS) or error in result, found
    return {name for name, result in found.items() if result == "7"}


def check_under_run(
    *command: object, silent: Collection[str] = (), silent_with_several: Collection[str] = ()
) -> None:
    assert silent_calls([*RUN, *command, TOO_LARGE], "full") == set(silent)
    several = silent_calls([*RUN, *command, SEVERAL_TOO_LARGE], "full")
    assert several == {*silent, *silent_with_several}
    succeeded = results(*RUN, *command, VALID)
    assert set(succeeded.values()) == {"7"}
    assert count_rows() == len(succeeded)


def check(
    *command: object,
    silent: Collection[str] = (),
    corrected: Collection[str] = (),
    silent_with_several: Collection[str] = (),
) -> None:
    """Check that every call reports the failure, with these exceptions.

    The `silent` calls never do, and the `corrected` ones only under `run`. Those that are
    `silent_with_several` read one row ahead, so they do only if the statement has one row.
    """
    assert silent_calls([*command, ORPHAN], "FOREIGN KEY") == {*silent, *corrected}
    check_under_run(*command, silent=silent, silent_with_several=silent_with_several)


def test_the_native_api() -> None:
    """The adapters for Drizzle, Kysely, Prisma, Room and SQLDelight use these calls."""
    with quorumlite.open("node", max_database_bytes=MAX_BYTES) as node, node.session() as session:
        node.execute(CREATE)
        for execute in node.execute, session.execute:
            with pytest.raises(quorumlite.Error) as refused:
                execute(SEVERAL_TOO_LARGE)
            assert refused.value.code == "SQLITE_FULL"


def test_python_sqlite3() -> None:
    check(sys.executable, PROGRAMS / "calls.py", "sqlite3", silent_with_several=["fetchone"])


def test_dbapi2() -> None:
    command = [sys.executable, PROGRAMS / "calls.py", "quorumlite.dbapi2"]
    check_under_run(*command, silent_with_several=["fetchone"])


def test_apsw() -> None:
    check(sys.executable, PROGRAMS / "calls.py", "apsw", silent=["fetchone"])


@slow
def test_pysqlite3(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    call(sys.executable, "-m", "pip", "install", "--target", "site", "pysqlite3==0.6.2")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "site"))
    check(sys.executable, PROGRAMS / "calls.py", "pysqlite3", silent_with_several=["fetchone"])


def test_ruby() -> None:
    require("ruby")
    check("ruby", PROGRAMS / "calls.rb", corrected=["get_first_value"])


def test_the_ruby_hook_keeps_parameters_and_hashes() -> None:
    require("ruby")
    program = """
        db = SQLite3::Database.new("app.db", results_as_hash: true)
        puts "list: #{db.get_first_value('INSERT INTO t(v) VALUES (? + ?) RETURNING v, 0', 1, 2)}"
        puts "named: #{db.get_first_value('UPDATE t SET v = :v RETURNING v', v: 4)}"
        puts "query: #{db.get_first_value('SELECT v + :n FROM t', n: 1)}"
        puts "no row: #{db.get_first_value('DELETE FROM t WHERE ? RETURNING v', [0]).inspect}"
    """
    found = results(*RUN, "ruby", "-rsqlite3", "-e", program)
    assert found == {"list": "3", "named": "4", "query": "5", "no row": "nil"}


def test_perl() -> None:
    require("perl")
    check("perl", PROGRAMS / "calls.pl")


def test_php() -> None:
    require("php")
    check("php", PROGRAMS / "calls.php", silent=["fetch", "fetchColumn", "fetchAll", "querySingle"])


def javascript(runtime: str, *packages: str) -> list[str]:
    """Install packages from npm, and return the command that runs calls.mjs.

    A runtime with a version also comes from npm. One without is this machine's.
    """
    name, _, version = runtime.partition("@")
    install_from_npm(*([runtime] if version else []), *packages)
    program = f"node_modules/.bin/{name}" if version else name
    flags = ["run", "--allow-all"] if name == "deno" else []
    return [program, *flags, shutil.copy(PROGRAMS / "calls.mjs", ".")]


@slow
@pytest.mark.parametrize(
    ("runtime", "driver", "corrected"),
    [
        # The hook of `run` also serves applications that need an older Node.js.
        ("node@22.24.0", "node:sqlite", ["get"]),
        ("node@24.24.0", "node:sqlite", ["get", "tag store's get"]),
        ("node", "node:sqlite", []),
        ("bun@1.5.0", "node:sqlite", []),
        ("bun@1.5.0", "bun:sqlite", []),
    ],
)
def test_a_built_in_javascript_driver(runtime: str, driver: str, corrected: list[str]) -> None:
    check(*javascript(runtime), driver, corrected=corrected)


@slow
def test_deno() -> None:
    command = javascript("deno@2.9.10")
    check(*command, "node:sqlite", corrected=["get", "tag store's get"], silent=["run"])


@slow
def test_better_sqlite3() -> None:
    check(*javascript("node", "better-sqlite3@13.3.0"), "better-sqlite3", corrected=["get"])


@slow
def test_libsql() -> None:
    check(*javascript("node", "libsql@0.5.29"), "libsql", silent=["get", "run"])


@slow
def test_libsql_client() -> None:
    check(*javascript("node", "@libsql/client@0.18.0"), "@libsql/client")


@slow
def test_node_sqlite3() -> None:
    """Its addon is compiled for the system's SQLite, with the headers of the installed Node.js."""
    command = javascript("node")
    runtime = Path(subprocess.check_output(["node", "-p", "process.execPath"], text=True).strip())
    call("npm", "install", "--no-audit", "--ignore-scripts", "sqlite3@6.0.1")
    options = [
        "--directory=node_modules/sqlite3",
        f"--nodedir={runtime.parents[1]}",
        "--sqlite=/usr",
    ]
    call(command[0], "node_modules/.bin/node-gyp", "rebuild", *options)
    check(*command, "sqlite3", corrected=["get"], silent=["run", "statement's get"])


@slow
def test_jdbc() -> None:
    require("mvn", "java")
    artifact = "-Dartifact=org.xerial:sqlite-jdbc:3.55.0.0"
    call("mvn", "--quiet", "dependency:copy", artifact, "-DoutputDirectory=.")
    check("java", "-cp", "sqlite-jdbc-3.55.0.0.jar", PROGRAMS / "Calls.java", silent=["next once"])


@slow
def test_go() -> None:
    require("go")
    example = PROGRAMS.parents[3] / "examples/go"
    for source in PROGRAMS / "calls.go", example / "go.mod", example / "go.sum":
        shutil.copy(source, ".")
    call("env", "-u", "XDG_CACHE_HOME", "go", "build", "-tags", "libsqlite3", "-o", "calls")
    check("./calls")


@slow
def test_rust(monkeypatch: pytest.MonkeyPatch) -> None:
    """The program links the system's SQLite, so that `run` reaches it without our crate."""
    require("cargo", "pkg-config")
    monkeypatch.setenv("LIBSQLITE3_SYS_USE_PKG_CONFIG", "1")
    target = Path(os.environ.get("CARGO_TARGET_DIR", PROGRAMS.parents[3] / "target"), "single-row")
    shutil.copytree(PROGRAMS / "rust", "rust")
    call("cargo", "build", "--manifest-path", "rust/Cargo.toml", "--target-dir", target)
    check(target / "debug/calls", silent=["query_row", "get_result", "fetch_one", "query_one_raw"])
