"""Compares the test suites of others on plain SQLite and under `run --pages`: `make pages-suites`.

    python suites/pages.py [SUITE ...] [-k WORD] [--modules MODULE ... | --all] [--verbose]

The suites are `sqlite-utils` and `django`. Both use the interpreter's own `sqlite3`, with their
databases in files. Django runs its tests of the database, or `--modules`, or `--all`.
The run fails if a test has two different outcomes and is not in pages.txt, or the reverse.
"""

from __future__ import annotations

import argparse
import contextlib
import importlib.metadata
import json
import os
import sqlite3
import subprocess
import sys
import tempfile
from pathlib import Path

import run

SUITES = ["sqlite-utils", "django"]
DJANGO = [*run.DJANGO, "fixtures", "fixtures_regress", "multiple_database", "servers", "test_utils"]


def is_replicated(files: Path) -> bool:
    """Only the VFS keeps a new database in WAL mode."""
    with contextlib.closing(sqlite3.connect(files / "probe.db")) as db:
        db.execute("CREATE TABLE t(v)")
    return (files / "probe.db").read_bytes()[18] == 2


def run_here(suite: str, folder: Path, options: argparse.Namespace) -> None:
    """Run a suite in this process's environment, and write each test's outcome to a file."""
    files = folder / "files"
    if is_replicated(files) != ("QUORUMLITE_PAGES" in os.environ):
        raise SystemExit("the wrong VFS is in use")
    os.environ["SUITE_FILES"] = str(files)
    if suite == "django":
        modules = [] if options.all else options.modules
        outcome = run.django(folder, options.word, options.verbose, modules)
    else:
        os.chdir(run.source_of("sqlite_utils", importlib.metadata.version("sqlite-utils")))
        arguments = ["tests", "--tb=short", f"--basetemp={files}/tests"]
        outcome = run.run_pytest(folder, arguments, options.word, options.verbose, "in_files")
    outcomes = dict.fromkeys(outcome.applicable, "passes") | dict.fromkeys(outcome.failed, "fails")
    (folder / "outcomes.json").write_text(json.dumps(outcomes))


def outcomes_of(suite: str, pages: bool) -> dict[str, str]:
    """Run a suite in another process."""
    with tempfile.TemporaryDirectory() as folder:
        os.mkdir(f"{folder}/files")
        command = [sys.executable, __file__, *sys.argv[1:], "--here", suite, folder]
        if pages:
            tool = [sys.executable, "-m", "quorumlite", "run", "--pages"]
            command = [*tool, "--database", f"{folder}/files/", "--", *command]
        subprocess.run(command, check=True)
        return json.loads(Path(folder, "outcomes.json").read_text())


def compare(suite: str) -> bool:
    """Return whether exactly the listed tests differ."""
    plain, pages = outcomes_of(suite, pages=False), outcomes_of(suite, pages=True)
    names, known = plain.keys() | pages.keys(), run.read_known("pages")
    different = {name for name in names if plain.get(name) != pages.get(name)}
    passes = [list(outcomes.values()).count("passes") for outcomes in (plain, pages)]
    print(f"{suite}: of {len(names)}, {passes[0]} pass on SQLite and {passes[1]} with --pages")
    unexpected = sorted(different ^ (known & names))
    for name in unexpected:
        before, after = (outcomes.get(name, "does not run") for outcomes in (plain, pages))
        advice = ": take it off the list" if name in known else ""
        print(f"  {name} {before} on SQLite and {after} with --pages{advice}")
    return bool(names) and not unexpected


def main() -> int:
    parser = argparse.ArgumentParser(description="Compares test suites with and without --pages.")
    parser.add_argument("suites", nargs="*", choices=[*SUITES, []], metavar="SUITE")
    parser.add_argument("-k", dest="word", default="", help="only tests with this in their names")
    parser.add_argument("--modules", nargs="+", default=DJANGO, help="these of Django's modules")
    parser.add_argument("--all", action="store_true", help="all of Django's modules")
    parser.add_argument("--verbose", action="store_true", help="show each test and its traceback")
    parser.add_argument("--here", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.here:
        run_here(options.here[0], Path(options.here[1]), options)
        return 0
    print(f"SQLite {sqlite3.sqlite_version}, Python {sys.version.split()[0]}", flush=True)
    agree = [compare(suite) for suite in options.suites or SUITES]
    return 0 if all(agree) else 1


if __name__ == "__main__":
    sys.exit(main())
