"""Runs the test suites of others on `quorumlite.dbapi2`: `make python-suites`.

    python suites/run.py [SUITE ...] [-k WORD] [--verbose] [--other-storage]

Nothing of theirs is in here. The suites are `cpython`, the running interpreter's own
`test.test_sqlite3`; `compliance`, the package dbapi-compliance; `follower`, the same through a node
of three that does not lead; `aiosqlite`, the tests within that package, on `quorumlite.aio`;
`alchemy` and `alchemy-aio`, the suite for dialects in SQLAlchemy; `alembic`, what Alembic tests on
SQLite; `sqlmodel`, the examples of SQLModel's documentation; `django`, what Django tests its
backends with; `sqlite-utils`, all tests of that package; and `scripts`, sample databases and the
migrations of applications (scripts.py).
What is known to fail stands in a file beside this one, each name below the reason.
The run fails for a failure that is not listed, and for one that is and passes.

All run on `:memory:` but SQLAlchemy's and `follower`, which run on disk. With `--other-storage` it
is the other way round, for those that leave the choice; a line of a list that ends in "on the other
storage" holds only then.
"""

from __future__ import annotations

import argparse
import contextlib
import importlib.metadata
import importlib.util
import json
import logging
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import unittest
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple
from xml.etree import ElementTree

import quorumlite
from quorumlite import aio, dbapi2
from quorumlite.dbapi2 import _database

HERE = Path(__file__).resolve().parent
DOWNLOADS = HERE.parents[1] / "target" / "suites"

# Django's tests of the database and of SQL generated from models.
DJANGO = """
    aggregation aggregation_regress annotations backends bulk_create composite_pk constraints
    custom_lookups custom_pk datatypes dates datetimes db_functions db_typecasts db_utils defer
    delete delete_regress distinct_on_fields expressions expressions_case expressions_window
    extra_regress filtered_relation foreign_object force_insert_update from_db_value
    generic_relations get_or_create indexes inspectdb introspection lookup many_to_many
    migrate_signals migrations migrations2 model_fields model_indexes null_queries ordering
    prefetch_related queries queryset_pickle raw_query reserved_names schema select_for_update
    select_related timezones transaction_hooks transactions update update_only_fields validation
""".split()  # noqa: SIM905

# Alembic's tests that use a database; the others compare strings.
ALEMBIC = """
    autogen_check_constraints autogen_composition autogen_diffs autogen_indexes batch bulk_insert
    command sqlite suite version_table
""".split()  # noqa: SIM905

CPYTHON = "dbapi transactions types factory regression hooks userfunctions dump backup".split()  # noqa: SIM905

# Child processes of tests need this too.
ALIAS = """\
import sys
from quorumlite import dbapi2
# It writes files with the other one.
from quorumlite.dbapi2 import _image
sys.modules["sqlite3"] = sys.modules["sqlite3.dbapi2"] = dbapi2
"""
# Set with --other-storage: the folder of the suite that runs.
OTHER_STORAGE = "SUITE_OTHER_STORAGE"


class Outcome(NamedTuple):
    """The names of the tests that apply, and of those that failed."""

    applicable: set[str]
    failed: set[str]


class Result(unittest.TextTestResult):
    """Records which tests ran."""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self.names: set[str] = set()

    def startTest(self, test: unittest.TestCase) -> None:
        super().startTest(test)
        self.names.add(name_of(test))


def name_of(test: Any) -> str:
    """`BlobTests.test_blob_read`, for a part of it too."""
    test = getattr(test, "test_case", test)
    return f"{type(test).__name__}.{getattr(test, '_testMethodName', test)}"


def flattened(tests: unittest.TestSuite) -> Iterator[unittest.TestCase]:
    """Flatten a test suite."""
    for test in tests:
        if isinstance(test, unittest.TestSuite):
            yield from flattened(test)
        else:
            yield test


def run_unittest(tests: unittest.TestSuite, word: str, verbose: bool) -> Outcome:
    """Run those with `word` in their names."""
    chosen = unittest.TestSuite(test for test in flattened(tests) if word in name_of(test))
    with open(os.devnull, "w") as nothing:
        runner = unittest.TextTestRunner(
            sys.stderr if verbose else nothing,
            resultclass=Result,
            verbosity=2,
            # These tests leave connections open, which is irrelevant here.
            warnings="ignore",
        )
        result = runner.run(chosen)
    assert isinstance(result, Result)
    failed = {name_of(test) for test, _ in result.failures + result.errors}
    return Outcome(result.names - {name_of(test) for test, _ in result.skipped}, failed)


def cpython(folder: Path, word: str, verbose: bool) -> Outcome:
    """The interpreter's tests of `sqlite3`, with another module under that name."""
    if importlib.util.find_spec("test.test_sqlite3") is None:
        raise SystemExit("cpython needs the tests of Python 3.11 (Debian: libpython3-testsuite)")
    exec(ALIAS)
    (folder / "sitecustomize.py").write_text(ALIAS)
    os.environ["PYTHONPATH"] = str(folder)

    from test.support import os_helper

    unlink = os_helper.unlink

    def remove(path: Any) -> None:
        """A database is a directory here."""
        if os.path.isdir(path):
            shutil.rmtree(path)
        else:
            unlink(path)

    os_helper.unlink = remove
    names = [f"test.test_sqlite3.test_{name}" for name in CPYTHON]
    tests = unittest.defaultTestLoader.loadTestsFromNames(names)
    return run_unittest(tests, word, verbose)


def compliance(folder: Path, word: str, verbose: bool) -> Outcome:
    """The package dbapi-compliance."""
    module = importlib.import_module("compliance")
    return run_unittest(unittest.defaultTestLoader.loadTestsFromModule(module), word, verbose)


def follower(folder: Path, word: str, verbose: bool) -> Outcome:
    """Run dbapi-compliance through a follower in a three-node cluster."""
    with contextlib.ExitStack() as sockets:
        # Bind all ports together, so that they are distinct.
        bound = [sockets.enter_context(socket.socket()) for _ in range(3)]
        for s in bound:
            s.bind(("127.0.0.1", 0))
        peers = [f"127.0.0.1:{s.getsockname()[1]}" for s in bound]

    def start(i: int) -> quorumlite.Node:
        return quorumlite.open(
            folder / f"n{i}", node_id=f"n{i}", listen=peers[i], peers=peers, timeout=60
        )

    with ThreadPoolExecutor(3) as pool:
        nodes = list(pool.map(start, range(3)))
        leader = nodes[0].wait_for_leader()
        module = importlib.import_module("compliance")
        before = module.Compliance.connect_args
        module.Compliance.connect_args = (nodes[leader == "n0"],)
        try:
            return compliance(folder, word, verbose)
        finally:
            module.Compliance.connect_args = before
            list(pool.map(quorumlite.Node.close, nodes))


def aiosqlite(folder: Path, word: str, verbose: bool) -> Outcome:
    """The tests within the package aiosqlite, with another module under that name."""
    package = importlib.util.find_spec("aiosqlite")
    if package is None:
        raise SystemExit("aiosqlite needs the package of that name: pip install aiosqlite")
    exec(ALIAS)
    # An import of `aiosqlite.tests` looks there, and leaves the rest of the package alone.
    vars(aio)["__path__"] = package.submodule_search_locations
    sys.modules["aiosqlite"] = aio
    module = importlib.import_module("aiosqlite.tests.smoke")
    module.setup_logger = lambda: None
    # It says which steps were slow.
    logging.getLogger("asyncio").disabled = True
    return run_unittest(unittest.defaultTestLoader.loadTestsFromModule(module), word, verbose)


def source_of(package: str, version: str) -> Path:
    """The source package, which has the tests."""
    release = f"{package}-{version}"
    if not (DOWNLOADS / release).is_dir():
        pip = [sys.executable, "-m", "pip", "download", "--quiet", "--no-deps"]
        pip += ["--no-binary", package, f"{package}=={version}", "--dest", str(DOWNLOADS)]
        subprocess.run(pip, check=True)
        shutil.unpack_archive(DOWNLOADS / f"{release}.tar.gz", DOWNLOADS)
    return DOWNLOADS / release


def run_pytest(
    folder: Path, arguments: list[str], word: str, verbose: bool, plugin: str = "directories"
) -> Outcome:
    """Run tests with a plugin that lies beside this file."""
    report = folder / "report.xml"
    paths = (str(HERE), os.environ.get("PYTHONPATH", ""))
    done = subprocess.run(
        [
            *(sys.executable, "-m", "pytest", "-p", plugin, "-p", "no:cacheprovider"),
            *("--junitxml", str(report), "-k", word, *arguments),
        ],
        env=os.environ | {"PYTHONPATH": os.pathsep.join(filter(None, paths))},
        stdout=None if verbose else subprocess.DEVNULL,
        stderr=None if verbose else subprocess.DEVNULL,
        check=False,
    )
    if not report.exists():
        raise SystemExit(f"pytest ended with {done.returncode}; --verbose says why")
    outcome = Outcome(set(), set())
    for case in ElementTree.parse(report).iter("testcase"):
        group = case.get("classname", "")
        last = group.rpartition(".")[2]
        if last[:1].isupper():
            # The class has the names of database and driver behind its own.
            group = last.partition("_")[0]
        name = f"{group}.{case.get('name')}"
        if case.find("skipped") is None:
            outcome.applicable.add(name)
        if case.find("failure") is not None or case.find("error") is not None:
            outcome.failed.add(name)
    return outcome


def alchemy(folder: Path, word: str, verbose: bool, dialect: str = "quorumlite") -> Outcome:
    """SQLAlchemy's dialect suite, with SQLite's requirements from its source package."""
    import sqlalchemy

    os.environ["SQLALCHEMY_SOURCE"] = str(source_of("sqlalchemy", sqlalchemy.__version__))
    suite = str(HERE / "alchemy")
    arguments = ["-c", f"{suite}/setup.cfg", "--rootdir", suite, suite]
    arguments += [
        "--dburi",
        f"sqlite+{dialect}://" + ("" if OTHER_STORAGE in os.environ else "/suite"),
    ]
    return run_pytest(folder, arguments, word, verbose)


def alchemy_aio(folder: Path, word: str, verbose: bool) -> Outcome:
    """The same with an asynchronous engine."""
    return alchemy(folder, word, verbose, "quorumlite_aio")


def alembic(folder: Path, word: str, verbose: bool) -> Outcome:
    """Alembic's SQLite tests, which must run in their own directory."""
    os.chdir(source_of("alembic", importlib.metadata.version("alembic")))
    arguments = [f"tests/test_{name}.py" for name in ALEMBIC]
    # Its options ask for a plugin that runs in parallel.
    arguments += ["--override-ini", "addopts=--tb=short", "--dburi", "sqlite+quorumlite://"]
    if OTHER_STORAGE in os.environ:
        arguments[-1] += f"/{folder}/suite"
    return run_pytest(folder, arguments, word, verbose)


def sqlmodel(folder: Path, word: str, verbose: bool) -> Outcome:
    """The examples of SQLModel's documentation, which have tests."""
    os.chdir(source_of("sqlmodel", importlib.metadata.version("sqlmodel")))
    tests = "tests/test_tutorial"
    arguments = [tests, "tests/test_advanced"]
    # They measure the coverage of a child process.
    for name in (
        "create_db_and_table/test_tutorial001",
        "fastapi/test_app_testing/test_tutorial001_tests_main",
    ):
        arguments += ["--ignore", f"{tests}/test_{name}.py"]
    return run_pytest(folder, arguments, word, verbose, "as_sqlite")


def sqlite_utils(folder: Path, word: str, verbose: bool) -> Outcome:
    """The tests of sqlite-utils, whose version the Makefile pins."""
    os.chdir(source_of("sqlite_utils", importlib.metadata.version("sqlite-utils")))
    return run_pytest(folder, ["tests", "--tb=short"], word, verbose, "as_sqlite3")


def django(folder: Path, word: str, verbose: bool, modules: list[str] = DJANGO) -> Outcome:
    """Django's backend tests."""
    version = importlib.metadata.version("django")
    tests = source_of("django", version) / "tests"
    report = folder / "report.json"
    paths = (str(HERE / "django"), os.environ.get("PYTHONPATH", ""))
    done = subprocess.run(
        [
            *(sys.executable, "runtests.py", "--settings=suite_settings", "--parallel=1"),
            *(["-k", word] if word else []),
            *modules,
        ],
        cwd=tests,
        env=os.environ
        | {"SUITE_REPORT": str(report), "PYTHONPATH": os.pathsep.join(filter(None, paths))},
        stdout=None if verbose else subprocess.DEVNULL,
        stderr=None if verbose else subprocess.DEVNULL,
        check=False,
    )
    if not report.exists():
        raise SystemExit(f"runtests.py ended with {done.returncode}; --verbose says why")
    outcome = json.loads(report.read_text())
    return Outcome(set(outcome["applicable"]), set(outcome["failed"]))


def scripts(folder: Path, word: str, verbose: bool) -> Outcome:
    """Load third-party databases and migrations with `execute_script`, filtered by `word`."""
    return Outcome(*importlib.import_module("scripts").run(DOWNLOADS / "scripts", word, verbose))


SUITES: dict[str, Callable[[Path, str, bool], Outcome]] = {
    "cpython": cpython,
    "compliance": compliance,
    "follower": follower,
    "aiosqlite": aiosqlite,
    "alchemy": alchemy,
    "alchemy-aio": alchemy_aio,
    "alembic": alembic,
    "sqlmodel": sqlmodel,
    "django": django,
    "sqlite-utils": sqlite_utils,
    "scripts": scripts,
}


def read_known(suite: str) -> set[str]:
    """The names in a list, without its comments, and those for later versions of Python."""
    known = set()
    for line in (HERE / f"{suite.removesuffix('-aio')}.txt").read_text("utf-8").splitlines():
        if line.endswith(" on the other storage") and OTHER_STORAGE not in os.environ:
            continue
        name, _, since = line.removesuffix(" on the other storage").partition(" from 3.")
        is_due = not since or sys.version_info >= (3, int(since))
        if name and not name.startswith("#") and is_due:
            known.add(name)
    return known


def open_on_disk(name: str, **options: Any) -> quorumlite.Node:
    """As `quorumlite.open`, with a new directory in the place of `:memory:`."""
    if name == ":memory:":
        name = tempfile.mkdtemp(dir=os.environ[OTHER_STORAGE])
    return quorumlite.open(name, **options)


def run(suite: str, word: str, verbose: bool) -> bool:
    """Run one suite, and return whether its failures match its list."""
    before = os.getcwd()
    # A suite may replace these modules, and the next one needs the originals.
    standard = {name: importlib.import_module(name) for name in ("sqlite3", "sqlite3.dbapi2")}
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        if OTHER_STORAGE in os.environ:
            os.environ[OTHER_STORAGE] = folder
            vars(_database)["open"] = open_on_disk
        try:
            applicable, failed = SUITES[suite](Path(folder), word, verbose)
        finally:
            os.chdir(before)
            sys.modules.update(standard)
            vars(_database)["open"] = quorumlite.open
    known = read_known(suite)
    print(f"{suite}: {len(applicable - failed)} of {len(applicable | failed)} pass")
    unknown = sorted(failed - known)
    mended = sorted((known & applicable) - failed)
    for title, names in (("fails", unknown), ("passes: take it off the list", mended)):
        for name in names:
            print(f"  {name} {title}")
    return not unknown and not mended


def main() -> int:
    """Run the requested suites."""
    parser = argparse.ArgumentParser(description="Runs the test suites of others.")
    parser.add_argument("suites", nargs="*", choices=[*SUITES, []], metavar="SUITE")
    parser.add_argument("-k", dest="word", default="", help="only tests with this in their names")
    parser.add_argument("--verbose", action="store_true", help="show each test and its traceback")
    parser.add_argument("--other-storage", action="store_true", help="disk for memory, and back")
    arguments = parser.parse_args()
    if arguments.other_storage:
        os.environ[OTHER_STORAGE] = ""
    if os.environ.get("QUORUMLITE_TEST_CLIENT") == "1":
        with tempfile.TemporaryDirectory() as folder, quorumlite.open(folder) as node:
            if node.is_owner:
                raise SystemExit("QUORUMLITE_TEST_CLIENT has no effect")
    sys.path.insert(0, str(HERE))
    print(f"SQLite {dbapi2.sqlite_version}, Python {sys.version.split()[0]}")
    went = [run(s, arguments.word, arguments.verbose) for s in arguments.suites or SUITES]
    return 0 if all(went) else 1


if __name__ == "__main__":
    sys.exit(main())
