"""Compares the test suites of others on plain SQLite and on Quorumlite: `make python-suites`.

    python suites/run.py [SUITE ...] [-k WORD] [--modules MODULE ... | --all] [--verbose]

All keep their databases in files. `django` uses the engine `quorumlite.django`, and runs its tests
of the database, or `--modules`, or `--all`. `sqlalchemy` and `sqlite-utils` run unchanged under
`quorumlite run`. The run fails if a test has two different outcomes and is not in differences.txt,
or the reverse.
"""

import argparse
import importlib.metadata
import json
import os
import shutil
import sqlite3
import subprocess
import sys
import tempfile
from pathlib import Path
from xml.etree import ElementTree

HERE = Path(__file__).resolve().parent
DOWNLOADS = Path(os.environ.get("CARGO_TARGET_DIR", HERE.parents[1] / "target"), "suites").resolve()
SUITES = ["django", "sqlalchemy", "sqlite-utils"]

# Django's tests of the database and of SQL generated from models.
DJANGO = """
    aggregation aggregation_regress annotations backends bulk_create composite_pk constraints
    custom_lookups custom_pk datatypes dates datetimes db_functions db_typecasts db_utils defer
    delete delete_regress distinct_on_fields expressions expressions_case expressions_window
    extra_regress filtered_relation fixtures fixtures_regress foreign_object force_insert_update
    from_db_value generic_relations get_or_create indexes inspectdb introspection lookup
    many_to_many migrate_signals migrations migrations2 model_fields model_indexes
    multiple_database null_queries ordering prefetch_related queries queryset_pickle raw_query
    reserved_names schema select_for_update select_related servers test_utils timezones
    transaction_hooks transactions update update_only_fields validation
""".split()  # noqa: SIM905


def source_of(package: str) -> Path:
    """The source of the installed version, which has the tests."""
    version = importlib.metadata.version(package)
    release = f"{package.replace('-', '_')}-{version}"
    if not (DOWNLOADS / release).is_dir():
        pip = [sys.executable, "-m", "pip", "download", "--quiet", "--no-deps"]
        pip += ["--no-binary", package, f"{package}=={version}", "--dest", str(DOWNLOADS)]
        subprocess.run(pip, check=True)
        shutil.unpack_archive(DOWNLOADS / f"{release}.tar.gz", DOWNLOADS)
    return DOWNLOADS / release


def outcomes_of(suite: str, replicated: bool, options: argparse.Namespace) -> dict[str, str]:
    """Run a suite, and return the outcome of each test that was not skipped."""
    with tempfile.TemporaryDirectory() as folder:
        files, report, cwd = Path(folder, "files"), Path(folder, "report"), source_of(suite)
        files.mkdir()
        env = os.environ | {"SUITE_FILES": str(files), "PYTHONPATH": str(HERE)}
        if suite == "django":
            engine = "quorumlite.django" if replicated else "django.db.backends.sqlite3"
            env |= {"SUITE_ENGINE": engine, "SUITE_REPORT": str(report)}
            command = ["tests/runtests.py", "--settings=suite_settings", "--parallel=1"]
            command += [] if options.all else options.modules
        else:
            command = ["-m", "pytest", "-p", "no:cacheprovider", f"--junitxml={report}"]
            if suite == "sqlalchemy":
                # It creates its attached files in the working directory.
                command += [f"{cwd}/test/dialect/test_suite.py", f"--dburi=sqlite:///{files}/a.db"]
                cwd = files
            else:
                command += ["-p", "in_files", "tests", f"--basetemp={files}/tests"]
            if replicated:
                run = ["-m", "quorumlite", "run", "--database", f"{files}/", "--"]
                command = [*run, sys.executable, *command]
        command = [sys.executable, *command, *(["-k", options.word] if options.word else [])]
        output = None if options.verbose else subprocess.DEVNULL
        subprocess.run(command, cwd=cwd, env=env, stdout=output, stderr=output, check=False)
        if not report.exists():
            raise SystemExit(f"{suite} has ended without a report: --verbose says why")
        if suite == "django":
            return json.loads(report.read_text())
        return {
            f"{case.get('classname')}.{case.get('name')}": "passes"
            if case.find("failure") is None and case.find("error") is None
            else "fails"
            for case in ElementTree.parse(report).iter("testcase")
            if case.find("skipped") is None
        }


def compare(suite: str, options: argparse.Namespace) -> bool:
    """Return whether exactly the listed tests differ."""
    plain, ours = (outcomes_of(suite, replicated, options) for replicated in (False, True))
    names, known = plain.keys() | ours.keys(), (HERE / "differences.txt").read_text().splitlines()
    different = {name for name in names if plain.get(name) != ours.get(name)}
    passes = [list(outcomes.values()).count("passes") for outcomes in (plain, ours)]
    print(f"{suite}: of {len(names)}, {passes[0]} pass on SQLite and {passes[1]} on Quorumlite")
    unexpected = sorted(different ^ names.intersection(known))
    for name in unexpected:
        before, after = (outcomes.get(name, "does not run") for outcomes in (plain, ours))
        advice = ": take it off the list" if name in known else ""
        print(f"  {name} {before} on SQLite and {after} on Quorumlite{advice}")
    return all(passes) and not unexpected


def main() -> int:
    parser = argparse.ArgumentParser(description="Compares test suites on SQLite and Quorumlite.")
    parser.add_argument("suites", nargs="*", choices=SUITES, metavar="SUITE")
    parser.add_argument("-k", dest="word", default="", help="only tests with this in their names")
    parser.add_argument("--modules", nargs="+", default=DJANGO, help="these of Django's modules")
    parser.add_argument("--all", action="store_true", help="all of Django's modules")
    parser.add_argument("--verbose", action="store_true", help="show each test and its traceback")
    options = parser.parse_args()
    print(f"SQLite {sqlite3.sqlite_version}, Python {sys.version.split()[0]}", flush=True)
    agree = [compare(suite, options) for suite in options.suites or SUITES]
    return 0 if all(agree) else 1


if __name__ == "__main__":
    sys.exit(main())
