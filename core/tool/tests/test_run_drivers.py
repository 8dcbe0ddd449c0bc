"""`quorumlite run` with the SQLite drivers of other languages, and with those that it cannot reach.

The slow tests install their drivers. The others need the Debian packages that `.ci/run` lists.
The GitHub workflow also runs this file on macOS and Windows.
Node.js's own drivers are in bindings-node/test/run-drivers.test.mjs.
"""

import contextlib
import json
import os
import shutil
import sqlite3
import subprocess
import sys
from pathlib import Path

import pytest
import quorumlite
from driver_checks import (
    IS_LINUX,
    NO_PRELOAD,
    RUN,
    call,
    check_refused,
    check_replicated,
    compile_imitation,
    count_rows,
    install_from_npm,
    installed,
    require,
)
from harness import HANG
from machines import TOOL
from skips import skip_without

linux = pytest.mark.skipif(not IS_LINUX, reason="needs Debian's packages, LD_PRELOAD or /proc")
slow = pytest.mark.slow

EXTENSION = Path(quorumlite.__file__).parent / "extension/quorumlite.so"
CREATE = "CREATE TABLE IF NOT EXISTS t(v)"
PLAIN = "INSERT INTO t VALUES (1)"
# A program without the VFS may be locked out after its first commit.
ONE_COMMIT = f"BEGIN; {CREATE}; {PLAIN}; COMMIT"
# Only a SQLite with the VFS has this function.
INSERT = "INSERT INTO t VALUES (uuid7())"
SQL = f"{CREATE}; {INSERT}"

PERL = "use DBI; DBI->connect('dbi:SQLite:app.db', '', '', {RaiseError => 1})->do($_) for @ARGV"
RUBY = "require 'sqlite3'; SQLite3::Database.new('app.db', {}) { _1.execute_batch(ARGV[0]) }"
PYTHON = "import sys, {0}; {0}.Connection('app.db').{1}(sys.argv[1])"
COMMANDS = {
    "shell": ["sqlite3", "app.db", SQL],
    "php-pdo": ["php", "-r", '(new PDO("sqlite:app.db"))->exec($argv[1]);', SQL],
    "php-sqlite3": ["php", "-r", 'exit((int) !(new SQLite3("app.db"))->exec($argv[1]));', SQL],
    "perl": ["perl", "-we", PERL, CREATE, INSERT],
    "perl-hook": [*NO_PRELOAD, "perl", "-we", PERL, CREATE, INSERT],
    "perl-option": [*NO_PRELOAD, "perl", "-MDBD::SQLite", "-e", PERL, CREATE, INSERT],
    "ruby-option": [*NO_PRELOAD, "ruby", "-rsqlite3", "-e", RUBY, SQL],
    "ruby": ["ruby", "-we", RUBY, SQL],
    "ruby-hook": [*NO_PRELOAD, "ruby", "-we", RUBY, SQL],
    "apsw": [sys.executable, "-c", PYTHON.format("apsw", "execute"), SQL],
    "python-hook": [
        *NO_PRELOAD,
        sys.executable,
        "-c",
        PYTHON.format("sqlite3", "executescript"),
        SQL,
    ],
}
PORTABLE = ["apsw", "python-hook"]
# Each has the packages from npm, the runtime, and the driver's class.
JAVASCRIPT = {
    "node:sqlite": ([], "node", 'require("node:sqlite").DatabaseSync'),
    "better-sqlite3": (["better-sqlite3@13.3.0"], "node", 'require("better-sqlite3")'),
    "libsql": (["libsql@0.5.29"], "node", 'require("libsql")'),
    "bun:sqlite": (["bun@1.5.0"], "bun", 'require("bun:sqlite").Database'),
}


@pytest.fixture(autouse=True)
def in_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "a cache"))


def compile_program(*flags: object) -> str:
    if not Path("/usr/include/sqlite3.h").exists():
        skip_without("SQLite's header")
    call("cc", "-o", "execute", Path(__file__).with_name("execute.c"), *flags)
    return "./execute"


@pytest.mark.parametrize("name", COMMANDS if IS_LINUX else PORTABLE)
def test_a_driver(name: str) -> None:
    require(next(word for word in COMMANDS[name] if word not in NO_PRELOAD))
    check_replicated(*COMMANDS[name])


def inert_extension() -> Path:
    return compile_imitation("inert_extension", Path("inert/quorumlite.so"))


@linux
@pytest.mark.parametrize("name", ["perl-hook", "ruby-hook", *PORTABLE])
def test_a_hook_verifies_the_vfs(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    require(next(word for word in COMMANDS[name] if word not in NO_PRELOAD))
    monkeypatch.setenv("QUORUMLITE_EXTENSION", str(inert_extension()))
    check_refused(*RUN, *COMMANDS[name])


@linux
@slow
@pytest.mark.parametrize("name", JAVASCRIPT)
def test_the_hook_for_javascript_verifies_the_vfs(name: str) -> None:
    packages, runtime, driver = JAVASCRIPT[name]
    install_from_npm(*packages)
    write = f'new ({driver})("app.db").exec("{ONE_COMMIT}");'
    Path("main.cjs").write_text(f"try {{ {write} }} catch {{}}")
    # Otherwise the hook would stop at node:sqlite, before it meets an addon.
    options = [] if ":" in name else ["--no-experimental-sqlite"]
    inert = f"QUORUMLITE_EXTENSION={inert_extension()}"
    reason = "would not be replicated: its SQLite still opens files without the VFS"
    driver_name = name.replace("libsql", "libSQL")
    program = runtime if runtime == "node" else installed(runtime)
    command = [*RUN, "env", inert, program, *options, "main.cjs"]
    check_refused(*command, reason=f"{driver_name} {reason}")


@linux
@pytest.mark.parametrize("name", ["perl-hook", "ruby-hook"])
def test_a_script_can_replace_its_search_path(
    name: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    require(name.split("-")[0])
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    check_replicated("env", "PERL5LIB=lib", "RUBYLIB=lib", *COMMANDS[name])


@linux
def test_a_program_that_configures_the_system_sqlite(monkeypatch: pytest.MonkeyPatch) -> None:
    Path("a folder").mkdir()
    monkeypatch.setenv("QUORUMLITE_EXTENSION", shutil.copy(EXTENSION, "a folder"))
    check_replicated(compile_program("-lsqlite3"), SQL)


def test_the_application_can_also_open_a_node_of_its_own() -> None:
    """The package and the extension are two libraries, and each registers a VFS."""
    script = f"""
import sqlite3, quorumlite.dbapi2
own = quorumlite.dbapi2.connect("own")
for db in own, sqlite3.connect("app.db"):
    db.executescript({SQL!r}).connection.close()
"""
    check_replicated(sys.executable, "-c", script)
    with quorumlite.open("own") as node:
        assert len(node.query("SELECT * FROM t")) == 2


@linux
@slow
def test_pysqlite3(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    call(sys.executable, "-m", "pip", "install", "--target", "site", "pysqlite3==0.6.2")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "site"))
    check_replicated(sys.executable, "-c", PYTHON.format("pysqlite3", "executescript"), SQL)


@slow
@pytest.mark.parametrize("driver", ["bun:sqlite", "node:sqlite"])
def test_bun_with_a_worker_and_as_one_executable(driver: str) -> None:
    install_from_npm("bun@1.5.0")
    name = "Database" if driver == "bun:sqlite" else "DatabaseSync"
    insert = f'import {{ {name} }} from "{driver}"; new {name}("app.db").exec("{SQL}");'
    Path("worker.js").write_text(insert)
    Path("main.js").write_text(f'{insert} new Worker("./worker.js");')
    check_replicated(installed("bun"), "main.js", rows=2)
    call(installed("bun"), "build", "--compile", "worker.js", "--outfile", "program")
    call(*RUN, "./program")
    assert count_rows() == 5


@slow
def test_deno_with_a_worker() -> None:
    install_from_npm("deno@2.9.10")
    insert = f'import * as s from "node:sqlite"; new s.DatabaseSync("app.db").exec("{SQL}");'
    Path("worker.js").write_text(f"{insert} self.close();")
    worker = 'new Worker(import.meta.resolve("./worker.js"), { type: "module" });'
    Path("main.js").write_text(insert + worker)
    check_replicated(installed("deno"), "run", "--allow-all", "main.js", rows=2)


@slow
@pytest.mark.parametrize(
    ("driver", "bundler", "command"),
    [
        ("better-sqlite3@13.3.0", "@vercel/ncc@0.45.0", "ncc build --out bundle"),
        (
            "libsql@0.5.29",
            "esbuild@0.28.2",
            "esbuild --bundle --platform=node --outfile=bundle/index.cjs",
        ),
    ],
    ids=["better-sqlite3", "libsql"],
)
def test_a_driver_inside_a_bundle(driver: str, bundler: str, command: str) -> None:
    install_from_npm(bundler, driver)
    name = driver.split("@")[0]
    Path("main.cjs").write_text(f'new (require("{name}"))("app.db").exec("{SQL}");')
    program, *arguments = command.split()
    call(installed(program), *arguments, "--minify", "main.cjs")
    shutil.rmtree(f"node_modules/{name}")
    check_replicated("node", "bundle/index.cjs")


@slow
@pytest.mark.parametrize("version", ["3.42.0.0", "3.55.0.0"])
def test_jdbc_in_two_class_loaders(version: str) -> None:
    """Each has its own copy of SQLite, as the applications in one Tomcat do."""
    require("mvn", "java")
    artifact = f"-Dartifact=org.xerial:sqlite-jdbc:{version}"
    call("mvn", "--quiet", "dependency:copy", artifact, "-DoutputDirectory=.")
    Path("Main.java").write_text("""
        class Main {
            public static void main(String[] args) throws Exception {
                for (int i = 0; i < 2; i++) {
                    var jar = new java.net.URL[] {new java.io.File(args[0]).toURI().toURL()};
                    var type = new java.net.URLClassLoader(jar).loadClass("org.sqlite.JDBC");
                    var driver = (java.sql.Driver) type.getConstructor().newInstance();
                    var options = new java.util.Properties();
                    try (var db = driver.connect("jdbc:sqlite:app.db", options)) {
                        db.createStatement().executeUpdate(args[1]);
                    }
                }
            }
        }""")
    # Without the option, Java warns when sqlite-jdbc loads its own library.
    java = ["java", "--enable-native-access=ALL-UNNAMED"]
    command = [*java, "Main.java", f"sqlite-jdbc-{version}.jar", SQL]
    if IS_LINUX:
        agent = f"JAVA_TOOL_OPTIONS=-agentpath:{EXTENSION}={inert_extension()}"
        check_refused(*RUN, "env", agent, *command, reason="sqlite-jdbc cannot use the VFS")
    check_replicated(*command, rows=2)


def assert_explained(errors: str, text: str = "for writing without Quorumlite") -> None:
    lines = [line for line in errors.splitlines() if text in line]
    assert lines, errors
    assert str(Path("app.db").resolve()) in lines[0]
    assert "HTTP API" in lines[0]


@linux
def test_a_static_program_is_reported_and_loses_nothing() -> None:
    static = compile_program("-static", "-lsqlite3", "-lm")
    assert_explained(call(*RUN, static, ONE_COMMIT))
    assert count_rows() == 1
    # Here the node has the file open, because another program is using it.
    script = "import sqlite3, subprocess, sys; db = sqlite3.connect('app.db'); "
    script += "db.execute('SELECT * FROM t'); sys.exit(subprocess.call(sys.argv[1:]))"
    errors = call(*RUN, sys.executable, "-c", script, static, PLAIN, status=1)
    assert "\ndatabase is locked\n" in errors
    assert_explained(errors)
    assert count_rows() == 1


@linux
def test_a_read_only_program_is_not_reported() -> None:
    require("sqlite3")
    reader = " ".join([*NO_PRELOAD, "sqlite3 -readonly app.db 'SELECT * FROM t'"])
    check_replicated("sh", "-ec", f"sqlite3 app.db '{SQL}'; {reader}; sleep 0.3")


@linux
def test_a_static_program_is_named_while_it_runs() -> None:
    static, pipe = compile_program("-static", "-lsqlite3", "-lm"), subprocess.PIPE
    call(*RUN, sys.executable, "-c", PYTHON.format("sqlite3", "executescript"), SQL)
    command = ["timeout", str(HANG), *RUN, static, "SELECT * FROM t", "pause"]
    with subprocess.Popen(command, stdin=pipe, stderr=pipe, text=True) as process:
        assert any("warning: execute has opened" in line for line in process.stderr)
        process.communicate("\n")


@linux
@pytest.mark.parametrize("pause", [[], ["pause"]], ids=["ends", "stays"])
def test_run_fails_for_an_encrypted_file(pause: list[str]) -> None:
    require("sqlcipher")
    program = compile_program("-l:libsqlcipher.so.0")
    command = [*RUN, *NO_PRELOAD, program, "PRAGMA key = 'k'", CREATE, *pause]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as run:
        assert run.wait(HANG) == 1
        assert_explained(run.stderr.read(), "is not replicated")


@linux
def test_run_ends_a_program_whose_file_was_kept_aside() -> None:
    """Its writes would go to the renamed file. Here the shell renames it instead of the node."""
    static = compile_program("-static", "-lsqlite3", "-lm")
    script = (
        f"sleep {HANG} | {static} '{CREATE}' pause & until test -s app.db; do sleep 0.1; done; "
    )
    script += "mv app.db app.db.kept-1.quorumlite; wait"
    assert_explained(
        call(*RUN, "sh", "-c", script, status=1), "are not replicated, and are only in"
    )


@linux
@slow
def test_sqlcipher_with_the_vfs_writes_nothing(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    python = "python3.14"  # sqlcipher3 has no wheel for 3.15 yet.
    require(python)
    call(python, "-m", "pip", "install", "--target", "site", "sqlcipher3==0.6.4")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "site"))
    program = [python, "-c", PYTHON.format("sqlcipher3", "executescript")]
    assert_explained(call(*RUN, *program, f"PRAGMA key = 'k'; {SQL}", status=1), "an encrypted")
    assert Path("app.db").stat().st_size == 0


@linux
@slow
def test_a_sqlite_that_is_too_old(tmp_path: Path) -> None:
    call("cargo", "init", "--name", "old")
    call("cargo", "add", "libsqlite3-sys@=0.17.3")
    packages = json.loads(subprocess.check_output(["cargo", "metadata", "-q"]))["packages"]
    [crate] = (it["manifest_path"] for it in packages if it["name"] == "libsqlite3-sys")
    source = Path(crate).with_name("sqlite3") / "sqlite3.c"
    call("cc", "-shared", "-fPIC", "-o", "libsqlite3.so.0", source)
    program = compile_program("-l:libsqlite3.so.0", "-L.", f"-Wl,-rpath,{tmp_path}")
    errors = call(*RUN, program, ONE_COMMIT)
    assert_explained(errors)
    assert "older than 3.32" in errors
    assert count_rows() == 1


@linux
def test_the_extension_beside_serve() -> None:
    require("sqlite3")
    load, pipe = f".load {EXTENSION}", subprocess.PIPE
    with subprocess.Popen([*TOOL, "serve", "app.db.quorumlite"], stdout=pipe, text=True) as serve:
        try:
            assert "is ready" in serve.stdout.readline()
            call("sqlite3", "-bail", ":memory:", load, ".open app.db", SQL)
            late = call("sqlite3", "-bail", "app.db", load, SQL, status=1)
            assert "app.db was opened before the extension was loaded" in late
            assert count_rows() == 1
            wrong = call("env", "QUORUMLITE_VFS=app.db", "sqlite3", ":memory:", load, status=1)
            assert "must name the data directory" in wrong
            call("sqlite3", "-bail", ":memory:", load, ".open other.db", CREATE)
        finally:
            serve.terminate()
    with contextlib.closing(sqlite3.connect("other.db")) as db:
        assert db.execute("PRAGMA journal_mode").fetchone() == ("delete",)


def test_run_needs_the_extension(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORUMLITE_EXTENSION", "missing.so")
    assert "the extension missing.so is missing" in call(*RUN, "true", status=2)
    assert os.listdir() == []
