"""Traits of macOS and of old kernels, imitated on Linux by the C files in `imitations`.

`a_phone_creates_no_socket` in core/src/server/tests covers iOS.
"""

import json
import sqlite3
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from conftest import HANG, RunPython, check
from driver_checks import (
    IS_LINUX,
    NO_PRELOAD,
    RUN,
    check_refused,
    check_replicated,
    compile_imitation,
    install_from_npm,
    installed,
    require,
)
from machines import HTTP, eventually
from skips import skip_without

pytestmark = pytest.mark.skipif(not IS_LINUX, reason="the imitations need Linux")

ROOT = Path(__file__).resolve().parents[2]
HAS_LOAD_EXTENSION = hasattr(sqlite3.Connection, "load_extension")
# Only a connection that has the VFS gets this function.
SQL = "CREATE TABLE IF NOT EXISTS t(v); INSERT INTO t VALUES (uuid7())"
# The start of a program for a Python like pyenv's on macOS. It removes the method before the hook
# can see it. It loads the imitation first, because an interpreter's RPATH beats LD_LIBRARY_PATH.
PYENV = """
import _imp, ctypes, gc, os
ctypes.CDLL(os.environ["APPLE_SQLITE"])
def execute(module, execute=_imp.exec_dynamic):
    execute(module)
    if module.__name__ == "_sqlite3":
        gc.get_referents(module.Connection.__dict__)[0].pop("load_extension", None)
_imp.exec_dynamic = execute
import sqlite3, sys
"""
# Makes bun:sqlite use libsqlite3.dylib, as it does on macOS. On Linux, Bun has its own SQLite.
BUN_ON_MACOS = """
const { dlopen } = require("bun:ffi");
const { symbols: sqlite } = dlopen("libsqlite3.dylib", {
  sqlite3_open: { args: ["ptr", "ptr"], returns: "int" },
  sqlite3_exec: { args: ["usize", "ptr", "ptr", "ptr", "ptr"], returns: "int" },
  sqlite3_close: { args: ["usize"], returns: "int" },
});
const text = (it) => Buffer.from(`${it}\\0`);
function check(code) {
  if (code) throw new Error(`SQLite has returned ${code}`);
}
require("bun:sqlite").Database = class {
  #handle = new BigUint64Array(1);
  constructor(path) { check(sqlite.sqlite3_open(text(path), this.#handle)); }
  exec(sql) { check(sqlite.sqlite3_exec(this.#handle[0], text(sql), null, null, null)); }
  close() { check(sqlite.sqlite3_close(this.#handle[0])); }
  loadExtension() { throw new Error("no dynamic extension loading"); }
};
"""
# Only this part of it: the library that gets the VFS is then not the one that Bun uses.
BUN_WITHOUT_EXTENSIONS = """
require("bun:sqlite").Database.prototype.loadExtension = () => { throw new Error("no"); };
"""


@pytest.fixture(autouse=True)
def in_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@pytest.fixture(scope="module")
def apple_sqlite(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with an imitation of Apple's SQLite, under its names on Linux and on macOS."""
    require("cargo", "cc")
    command = ["cargo", "metadata", "--quiet", "--format-version=1", "--filter-platform=host-tuple"]
    packages = json.loads(subprocess.check_output(command, cwd=ROOT))["packages"]
    [crate] = (it["manifest_path"] for it in packages if it["name"] == "libsqlite3-sys")
    flags = ["-w", "-Wl,-soname,libsqlite3.so.0", "-I", Path(crate).with_name("sqlite3")]
    if HAS_LOAD_EXTENSION:
        flags.append("-DNEEDS_EXTENSION_SYMBOLS")
    folder = tmp_path_factory.mktemp("apple")
    library = compile_imitation("apple_sqlite", folder / "libsqlite3.so.0", *flags)
    (folder / "libsqlite3.dylib").symlink_to(library)
    return folder


@pytest.fixture
def pyenv(apple_sqlite: Path, monkeypatch: pytest.MonkeyPatch, run_python: RunPython) -> None:
    """New interpreters use the imitation."""
    monkeypatch.setenv("APPLE_SQLITE", str(apple_sqlite / "libsqlite3.so.0"))
    options = "print(*sqlite3.connect(':memory:').execute('PRAGMA compile_options'))"
    if "OMIT_LOAD_EXTENSION" not in check(run_python(PYENV + options)):
        skip_without("a Python that uses a shared SQLite")


@pytest.fixture
def preload(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[str], None]:
    """New processes get the imitation with this name."""

    def preload(name: str) -> None:
        require("cc")
        monkeypatch.setenv("LD_PRELOAD", str(compile_imitation(name, tmp_path / f"{name}.so")))

    return preload


@pytest.mark.usefixtures("pyenv")
def test_run_replicates_with_apples_sqlite() -> None:
    program = PYENV + "sqlite3.connect('app.db').executescript(sys.argv[1])"
    check_replicated(*NO_PRELOAD, sys.executable, "-c", program, SQL)


@pytest.mark.usefixtures("pyenv")
def test_a_connection_of_apples_sqlite_gets_what_the_application_has_not_defined() -> None:
    program = f"""{PYENV}
db = sqlite3.connect("app.db")
db.create_function("regexp", 2, lambda pattern, text: "the application's")
db.executescript({SQL!r})
assert db.execute("SELECT 'a' REGEXP 'a'").fetchall() == [("the application's",)]

other = sqlite3.connect("app.db")
assert other.execute("SELECT DISTINCT v REGEXP '^.{{14}}7' FROM t").fetchall() == [(1,)]
assert len(other.execute("PRAGMA table_info(quorumlite_conditions)").fetchall()) == 3
"""
    check_replicated(*NO_PRELOAD, sys.executable, "-c", program)


@pytest.mark.usefixtures("pyenv")
def test_dbapi2_with_apples_sqlite(run_python: RunPython) -> None:
    program = f"""{PYENV}
import quorumlite.dbapi2
with quorumlite.open("node") as node:
    db = quorumlite.dbapi2.connect(node)
    assert db.execute("SELECT length(uuid())").fetchall() == [(36,)]
    db.executescript({SQL!r})
    db.close()
    print(len(node.query("SELECT * FROM t")))
"""
    assert check(run_python(program)) == "1\n"


@pytest.mark.slow
def test_bun_with_apples_sqlite(apple_sqlite: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    install_from_npm("bun@1.5.0")
    monkeypatch.setenv("LD_LIBRARY_PATH", str(apple_sqlite))
    Path("main.cjs").write_text(f'new (require("bun:sqlite").Database)("app.db").exec("{SQL}");')
    script = f'BUN_OPTIONS="--preload=./first.cjs $BUN_OPTIONS" {installed("bun")} main.cjs'
    command = [*NO_PRELOAD, "sh", "-c", script]
    Path("first.cjs").write_text(BUN_WITHOUT_EXTENSIONS)
    check_refused(*RUN, *command)
    Path("first.cjs").write_text(BUN_ON_MACOS)
    check_replicated(*command)


def test_a_file_system_without_a_full_sync(
    preload: Callable[[str], None], run_python: RunPython
) -> None:
    preload("no_full_sync")
    done = run_python(
        f"""
        import logging, quorumlite, threading
        warned = threading.Event()
        logging.getLogger("quorumlite").addFilter(lambda it: print(it.getMessage()) or warned.set())
        quorumlite.start_logging("warning")
        for _ in range(2):
            with quorumlite.open("node") as node:
                node.execute("CREATE TABLE IF NOT EXISTS t(v)")
                node.execute("INSERT INTO t VALUES (1)")
                rows = len(node.query("SELECT * FROM t"))
        assert rows == 2 and warned.wait({HANG / 2})
        """
    )
    [warning] = check(done).splitlines()
    assert "a power failure can lose" in warning


def test_a_system_without_ofd_locks(preload: Callable[[str], None], run_python: RunPython) -> None:
    preload("no_ofd_locks")
    done = run_python(
        """
        import quorumlite
        try:
            with quorumlite.open("node") as node:
                node.execute("CREATE TABLE t(v)")
        except quorumlite.Error as error:
            print(error.code, error.retryable, error)
        """
    )
    assert check(done).startswith("CONFIG_FILE_LOCKS False ")
    assert "Linux 3.15" in done.stdout
    assert "healthy" not in done.stdout


@pytest.mark.parametrize(
    "prepare", ["pass", "quorumlite.start_logging('debug')"], ids=["calls", "logging"]
)
def test_a_forked_child_uses_no_semaphore_of_its_parent(
    prepare: str, preload: Callable[[str], None], run_python: RunPython
) -> None:
    preload("libdispatch")
    done = run_python(
        f"""
        import os, sys, time, quorumlite.dbapi2
        def use(directory):
            {prepare}
            node = quorumlite.open(directory)
            db = quorumlite.dbapi2.connect(node)
            db.executescript({SQL!r})
            db.close()
            with node.transaction() as transaction:
                transaction.execute("INSERT INTO t VALUES (1)")
            return node

        parent = use("parent")
        time.sleep(0.1)  # Lets the thread that delivers log records park.
        if os.fork() == 0:
            nodes = use("parent"), use("child")
            sys.exit(7)  # Waits for the nodes to close.
        assert os.waitstatus_to_exitcode(os.wait()[1]) == 7
        parent.close()
        """,
        options=("-W", "ignore::DeprecationWarning"),
    )
    assert done.returncode == 0, done.stderr


def test_the_demos_application_does_not_look_up_its_name(free_port: Callable[[], int]) -> None:
    """On some Macs that takes 35 s, which the demo would show as the time of a takeover."""
    port = free_port()
    program = f"""
import runpy, socket
socket.gethostbyaddr = lambda address: exit("it has looked up " + address)
runpy.run_path({str(ROOT / "examples/demo/app.py")!r}, run_name="__main__")
"""

    def front_page() -> bytes | None:
        assert server.poll() is None
        try:
            with HTTP.open(f"http://127.0.0.1:{port}", timeout=HANG) as response:
                return response.read()
        except OSError:
            return None

    with subprocess.Popen([sys.executable, "-c", program, str(port)]) as server:
        try:
            assert b"Flights from New York" in eventually(front_page)
        finally:
            server.kill()
