"""Runs the cases against Python's sqlite3 module as an independent oracle.

The cases say what plain SQLite does, except where they name `skip.sqlite3`. A command is a
savepoint here as it is in Quorumlite, foreign keys are on, and double-quoted strings are off.
Usage: python check_with_sqlite3.py [-v] [part of a case's name]
"""

import sqlite3
import sys
import tempfile
from contextlib import closing

import case_format
from case_format import Block, Call, Case, Step

MISUSE = {"SQL_PARAMETERS", "SQL_INVALID"}
NAMES_UNKNOWN_TO_PYTHON = {3091: "SQLITE_CONSTRAINT_DATATYPE"}
SQLITE_NAMES = {"CONFLICT": "SQLITE_BUSY_SNAPSHOT"}
LIBRARY_VERBS = {"database", "statements", "query_one", "query_value", "execute_many"}


class Oracle:
    """A temporary database in WAL mode with Quorumlite's counter semantics."""

    def __init__(self) -> None:
        self.folder = tempfile.TemporaryDirectory()
        self.db = self.connect()
        self.db.execute("CREATE TEMP TABLE _oracle(x)")
        self.connection = self.connect()
        self.watched = Call("")
        self.watch_result = ""

    def connect(self) -> sqlite3.Connection:
        """Opens one more connection to the same database."""
        db = sqlite3.connect(f"{self.folder.name}/oracle.db", isolation_level=None)
        db.execute("PRAGMA synchronous = OFF")
        db.execute("PRAGMA journal_mode = WAL")
        db.execute("PRAGMA foreign_keys = ON")
        db.setconfig(sqlite3.SQLITE_DBCONFIG_DQS_DML, False)
        db.setconfig(sqlite3.SQLITE_DBCONFIG_DQS_DDL, False)
        db.setconfig(sqlite3.SQLITE_DBCONFIG_DEFENSIVE, True)
        return db

    def session(self, call: Call) -> tuple[list[str], list[tuple[object, ...]], int, int]:
        """Runs one statement on the session's connection."""
        cursor = self.connection.execute(call.sql, () if call.params is None else call.params)
        rows = cursor.fetchall()
        return [column[0] for column in cursor.description or []], rows, 0, 0

    def script(self, text: str) -> tuple[list[str], list[tuple[object, ...]], int, int]:
        """Runs a script and returns the number of changed rows."""
        before = self.db.total_changes
        self.db.executescript(text)
        return [], [], self.db.total_changes - before, 0

    def run(self, call: Call) -> tuple[list[str], list[tuple[object, ...]], int, int]:
        """Runs one statement; returns columns, rows, rows affected and the last rowid."""
        before = self.db.total_changes
        cursor = self.db.execute(call.sql, () if call.params is None else call.params)
        rows = cursor.fetchall()
        columns = [column[0] for column in cursor.description or []]
        wrote = self.db.total_changes != before
        changes, rowid = self.db.execute("SELECT changes(), last_insert_rowid()").fetchone()
        return columns, rows, changes if wrote else 0, rowid

    def command(self, calls: list[Call]) -> list[tuple[list[str], list, int, int]]:
        """Runs statements as one command: all or nothing."""
        # Puts last_insert_rowid() and then changes() back to 0.
        self.db.execute("INSERT INTO temp._oracle(rowid) VALUES (0)")
        self.db.execute("DELETE FROM temp._oracle")
        self.db.execute("DELETE FROM temp._oracle")
        self.db.execute("SAVEPOINT command")
        try:
            results = [self.run(call) for call in calls]
            self.db.execute("RELEASE command")
        except BaseException:
            if self.db.in_transaction:
                self.db.execute("ROLLBACK")
            raise
        return results

    def transaction(self, block: Block) -> tuple[list[str], list[tuple[object, ...]], int, int]:
        """Runs a block as a transaction and returns its last result."""
        self.db.execute("BEGIN")
        try:
            result = self.block(block)
            self.db.execute("COMMIT")
        except BaseException:
            self.db.execute("ROLLBACK")
            raise
        return result

    def block(self, block: Block) -> tuple[list[str], list[tuple[object, ...]], int, int]:
        """Runs statements, and blocks of them in savepoints."""
        result: tuple[list[str], list[tuple[object, ...]], int, int] = ([], [], 0, 0)
        for item in block:
            if isinstance(item, str):
                result = self.run(Call(item))
                continue
            self.db.execute("SAVEPOINT block")
            try:
                self.block(item)
            except sqlite3.Error:
                self.db.execute("ROLLBACK TO block")
            self.db.execute("RELEASE block")
        return result

    def close(self) -> None:
        """Discards the database."""
        self.connection.close()
        self.db.close()
        self.folder.cleanup()


def check_step(oracle: Oracle, step: Step) -> str | None:
    """Runs a step and returns the mismatch, or None."""
    try:
        if step.verb == "query":
            results = [oracle.run(step.calls[0])]
        elif step.verb in ("watch", "watch_next"):
            if step.verb == "watch":
                oracle.watched, oracle.watch_result = step.calls[0], ""
            results = [oracle.run(oracle.watched)]
            previous, oracle.watch_result = oracle.watch_result, repr(results[0][:2])
            if (previous == oracle.watch_result) != step.idle:
                return "the result changed" if step.idle else "the result did not change"
        elif step.verb == "session":
            results = [oracle.session(step.calls[0])]
        elif step.verb == "script":
            results = [oracle.script(step.calls[0].sql)]
        elif step.verb == "transaction":
            results = [oracle.transaction(step.block)]
        else:
            results = oracle.command(step.calls)
    except (sqlite3.Error, sqlite3.Warning) as error:
        return check_error(step, error) or check_open(oracle, step)
    if step.error is not None:
        return f"succeeded instead of failing with {step.error[1]}"
    for expected, result in zip(step.outcomes, results, strict=True):
        different = case_format.difference(expected, *result)
        if different is not None:
            return different
    return check_open(oracle, step)


def check_open(oracle: Oracle, step: Step) -> str | None:
    """Compares whether a transaction is open."""
    if step.in_transaction in (None, oracle.connection.in_transaction):
        return None
    return f"in_transaction is not {step.in_transaction}"


def check_error(step: Step, error: Exception) -> str | None:
    """Compares an error's name, if the error comes from SQLite."""
    if step.error is None:
        return f"failed: {error!r}"
    kind, code, _ = step.error
    name = getattr(error, "sqlite_errorname", None)
    if name == "unknown":
        name = NAMES_UNKNOWN_TO_PYTHON.get(getattr(error, "sqlite_errorcode", 0), name)
    if code in MISUSE:
        if name is None and isinstance(error, (sqlite3.ProgrammingError, sqlite3.Warning)):
            return None
        return f"failed with {error!r} instead of {code}"
    if name is not None and name != SQLITE_NAMES.get(code, code):
        return f"failed with {name} ({error}) instead of {code}"
    integrity = isinstance(error, sqlite3.IntegrityError)
    # Python files SQLITE_MISMATCH under IntegrityError too.
    if integrity != (kind == "Constraint") and code != "SQLITE_MISMATCH":
        return f"failed with {error!r} instead of kind {kind}"
    return None


def check_case(case: Case) -> str | None:
    """Runs a case and returns the mismatch, or None."""
    oracle = Oracle()
    try:
        for step in case.steps("s_"):
            different = check_step(oracle, step)
            if different is not None:
                return f"{str(step)[:300]}\n    {different}"
    finally:
        oracle.close()
    return None


def reason_to_skip(case: Case, options: set[str]) -> str | None:
    """Why this SQLite cannot run the case."""
    if "sqlite3" in case.skip:
        return case.skip["sqlite3"]
    if any(step.verb in LIBRARY_VERBS for step in case.steps("s_")):
        return "it tests a call that SQLite does not have"
    if any(step.verb == "lifecycle" for step in case.steps("s_")):
        return "SQLite cannot be suspended"
    if any(step.verb == "feed" for step in case.steps("s_")):
        return "SQLite has no feeds"
    if any(step.verb == "token" for step in case.steps("s_")):
        return "SQLite has no tokens"
    if case.since and sqlite3.sqlite_version_info < tuple(map(int, case.since.split("."))):
        return f"needs SQLite {case.since}, here is {sqlite3.sqlite_version}"
    for option in case.uses:
        if f"ENABLE_{option}" not in options:
            return f"this SQLite was built without {option}"
    return None


def compile_options() -> set[str]:
    """The options that are in effect in this SQLite."""
    with closing(sqlite3.connect(":memory:")) as db:
        options = {row[0] for row in db.execute("PRAGMA compile_options")}
        db.execute("CREATE TABLE t(a)")
        try:
            db.execute("DELETE FROM t LIMIT 1")
        except sqlite3.OperationalError:
            # A build from the amalgamation can report this option, but its parser lacks the syntax.
            options.discard("ENABLE_UPDATE_DELETE_LIMIT")
    return options


def main(arguments: list[str]) -> int:
    """Runs the cases whose names contain each argument; gives the exit status."""
    verbose = "-v" in arguments
    wanted = [a for a in arguments if a != "-v"]
    cases = [c for c in case_format.load() if all(w in c.name for w in wanted)]
    options = compile_options()
    passed, skipped, failures = 0, 0, 0
    for case in cases:
        reason = reason_to_skip(case, options)
        if reason is not None:
            skipped += 1
            if verbose or not case.skip:
                print(f"skip {case.name}: {reason}")
            continue
        different = check_case(case)
        if different is None:
            passed += 1
        else:
            failures += 1
            print(f"FAIL {case.file}: {case.name}\n    {different}")
    print(f"SQLite {sqlite3.sqlite_version}: {passed} passed, {failures} failed, {skipped} skipped")
    return 0 if passed and not failures else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
