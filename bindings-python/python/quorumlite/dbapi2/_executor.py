"""`Executor`: runs a connection's statements under the transaction rules of `sqlite3`."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from threading import RLock
from typing import TYPE_CHECKING, Any, TypeVar

from .. import _errors as errors
from .._quorumlite import first_keyword
from ._callbacks import Callbacks, report
from ._errors import translated
from ._trace import expanded

if TYPE_CHECKING:
    from .._quorumlite import NativeStream, Operation, TransactionResult, Tuples
    from .._results import StatementInfo
    from .._sync.session import Session
    from ._statement import Statement

    _Executed = tuple[TransactionResult, Tuples | None, NativeStream | None]

_T = TypeVar("_T")

LEGACY_TRANSACTION_CONTROL = -1
"""For ``autocommit``: ``isolation_level`` says when a transaction begins."""

_ENDED = ("COMMAND_VOIDED", "SQLITE_INTERRUPT")
# A failed batch is retried in this many parts.
_RETRY_PARTS = 16
_WRITES_NOTHING = frozenset(("SELECT", "VALUES", "EXPLAIN", "SAVEPOINT"))
# Assignments to the PRAGMAs that change how a session behaves. It only stores the others.
_SETTING = re.compile(
    r"pragma\W+(?:main\W+)?(busy_timeout|foreign_keys|query_only|recursive_triggers"
    r"|case_sensitive_like|legacy_alter_table|dqs_dml|dqs_ddl)\W*[=(]\W*?(-?\w+)"
)


class Executor:
    """Begins implicit transactions, and refuses the rest of one that an error has ended.

    Callers hold `lock` while they run statements or change the transaction's state.
    """

    def __init__(
        self,
        session: Session,
        callbacks: Callbacks,
        isolation_level: str | None,
        autocommit: bool | int,
    ) -> None:
        self._session, self._native, self._callbacks = session, session._native, callbacks
        self._start = self._native.execute_streaming
        self.isolation_level, self.autocommit = isolation_level, autocommit
        # Makes checking for an open transaction and acting on the result atomic.
        self.lock = RLock()
        # The error that ended the transaction, until the application commits or rolls back.
        self.lost: errors.Error | None = None
        # Whether a COMMIT has reported `lost`. Only a repeated COMMIT then still fails.
        self._commit_failed = False
        # Whether a statement may have written since the last BEGIN.
        self.wrote = False
        self.trace: Callable[[str], object] | None = None
        self._running: set[Operation[Any]] = set()
        self.interrupts = 0
        self._settings: dict[str, object] = {}
        self._has_unsent_settings = False

    def set_later(self, pragma: str, value: object) -> None:
        """Set a PRAGMA of a new connection before its first statement other than a SELECT.

        A connection that only reads saves a call to the process that owns the node.
        """
        self._settings[pragma] = value
        self._has_unsent_settings = True

    def send_settings(self) -> None:
        """Apply `set_later` now. Call it before adding a hook, which must not see those PRAGMAs."""
        if self._has_unsent_settings:
            self._callbacks.check_outside()
            for pragma, value in self._settings.items():
                self._session.execute(f"PRAGMA {pragma} = {value}")
            self._has_unsent_settings = False

    def restore(self, old: Executor) -> None:
        """Apply the settings of an earlier session."""
        self.trace = old.trace
        for pragma, value in old._settings.items():
            self.set_later(pragma, value)
        self.send_settings()

    def remember(self, pragma: str, value: object) -> None:
        """Record a PRAGMA for `restore`."""
        self._settings[pragma] = value

    def _record_setting(self, sql: str) -> None:
        match = _SETTING.search(sql.lower())
        # SQLite ignores `foreign_keys` in a transaction.
        if match and not (match[1] == "foreign_keys" and self._native.in_transaction):
            self.remember(match[1], match[2])

    def describe(self, sql: str) -> StatementInfo:
        self._callbacks.check_outside()
        try:
            return self._session.describe(sql)
        except errors.Error as error:
            raise translated(error) from None

    def interrupt(self) -> None:
        self.interrupts += 1
        self._native.interrupt()
        for operation in tuple(self._running):
            operation.cancel()

    def translated(self, error: errors.Error, interrupts: int) -> errors.Error:
        """Translate an error. `interrupts` is the interrupt count from before the call."""
        # An aborted operation reports the second code.
        if interrupts != self.interrupts and error.code in ("CANCELLED", "INTERNAL_PANIC"):
            error = errors.OperationalError(
                "interrupted", kind="Timeout", code="CANCELLED", retryable=True
            )
        return translated(error)

    def has_writes(self) -> bool:
        """Whether a rollback could discard writes."""
        return self.wrote and self._native.in_transaction

    def send(self, start: Callable[..., Operation[_T]], *arguments: Any) -> _T:
        """Run an operation under `lock`, and record whether its failure ended the transaction."""
        if self._callbacks.serving is not None:
            self._callbacks.check_outside()
        was_open, interrupts = self._native.in_transaction, self.interrupts
        try:
            if self._has_unsent_settings and arguments and first_keyword(arguments[0]) != "SELECT":
                self.send_settings()
            operation = start(*arguments)
            if operation.done:
                return operation.wait()
            try:
                self._running.add(operation)
                if interrupts != self.interrupts:
                    operation.cancel()
                return self._callbacks.wait(operation)
            finally:
                self._running.discard(operation)
        except errors.Error as error:
            # OR ROLLBACK also ends a transaction in SQLite. After other errors SQLite keeps it
            # open, so the remaining statements must not be committed on their own.
            expected = error.kind in ("Sql", "Constraint")
            if was_open and not expected and not self._native.in_transaction:
                self.lost, self._commit_failed = self.translated(error, interrupts), False
            raise self.translated(error, interrupts) from error.__cause__
        except OverflowError as error:
            raise OverflowError("Python int too large to convert to SQLite INTEGER") from error
        except ValueError as error:
            if isinstance(error.__cause__, UnicodeEncodeError):
                raise error.__cause__ from None
            raise

    def batches(self, stream: NativeStream) -> Iterator[Tuples]:
        """Yield the remaining rows of a stream in batches."""
        interrupts = self.interrupts
        while True:
            if interrupts != self.interrupts:
                stream.close()
            try:
                with self.lock:
                    rows = self.send(stream.next_tuples)
            except BaseException:
                # A batch may be lost, so later fetches must fail too.
                stream.close()
                raise
            if rows is None:
                return
            yield rows

    def _show(self, sql: str, values: Any = ()) -> None:
        if (trace := self.trace) is not None:
            try:
                trace(expanded(sql, values))
            except Exception as error:
                report(error, trace)

    def control(self, sql: str) -> _Executed:
        """Begin or end a transaction."""
        if self.trace is not None:
            self._show(sql)
        executed = self.send(self._start, sql, None)
        self.wrote = False
        return executed

    def commit(self, sql: str = "COMMIT") -> _Executed:
        if self.lost is not None:
            self._commit_failed = True
            raise self.lost
        was_open = self._native.in_transaction
        try:
            return self.control(sql)
        except errors.Error as error:
            if was_open and not self._native.in_transaction:
                self.lost, self._commit_failed = error, True
            raise

    def _check_lost(self) -> None:
        """Refuse the remaining statements of a transaction that an error has ended."""
        if self.lost is None or self._commit_failed:
            self.lost = None
            return
        what = (
            "it is not known whether the transaction was committed ({}): call rollback(), then "
            "check whether its writes are there before you run it again"
            if self.lost.code.endswith("MAYBE_APPLIED")
            else "the transaction was rolled back by an error ({}): call rollback(), and run all "
            "of it again"
        )
        raise errors.ProgrammingError(
            what.format(self.lost), kind="Config", code="CONFIG_TRANSACTION_OVER"
        ) from self.lost

    def execute(self, statement: Statement, values: Any) -> _Executed:
        if statement.commits and not values:
            return self.commit(statement.sql)
        if self.trace is not None:
            self._show(statement.sql, values)
        if self.lost is not None:
            if not statement.rolls_back:
                self._check_lost()
            self.lost = None
            if statement.rolls_back and not self._native.in_transaction:
                # SQLite would still have a transaction to roll back.
                self.send(self._start, "BEGIN DEFERRED", None)
        try:
            executed = self.send(self._start, statement.sql, values)
        except errors.ProgrammingError as error:
            if error.code != "SQL_PARAMETERS" or isinstance(values, dict):
                raise
            named = statement.by_position(values, self.describe)
            if named is None:
                raise
            executed = self.send(self._start, statement.sql, named)
        if statement.keyword not in _WRITES_NOTHING:
            self.wrote = statement.keyword != "BEGIN"
            if statement.keyword == "PRAGMA":
                self._record_setting(statement.sql)
        return executed

    def execute_many(
        self, statement: Statement, batches: Iterable[list[Any]]
    ) -> list[TransactionResult]:
        """Run all batches. In autocommit mode they share one transaction, which is not traced."""
        results: list[TransactionResult] = []
        began = self.begin_for(statement)
        is_dml = statement.changes_rows or statement.keyword == "WITH"
        owns_transaction = False
        try:
            for batch in batches:
                # The application's iterator may have used the connection.
                self._check_lost()
                if is_dml and not self._native.in_transaction:
                    owns_transaction, self.wrote = True, False
                    self.send(self._start, "BEGIN DEFERRED", None)
                results += self._execute_batch(statement, batch)
            self._check_lost()
            if owns_transaction and self._native.in_transaction:
                self.send(self._start, "COMMIT", None)
        except BaseException as error:
            if owns_transaction:
                self.lost = None
                if self._native.in_transaction:
                    self.send(self._start, "ROLLBACK", None)
            elif began:
                self.undo_begin(error)
            raise
        return results

    def _execute_batch(self, statement: Statement, batch: list[Any]) -> list[TransactionResult]:
        """Run the statement for each item. As in SQLite, an error keeps earlier writes."""
        in_transaction = self._native.in_transaction
        if self.trace is None and len(batch) > 1:
            try:
                results = self.send(self._native.execute_many, statement.sql, batch)
                self.wrote = True
                return results
            except (OverflowError, TypeError, ValueError):
                # A value that cannot be stored: nothing was sent.
                pass
            except (errors.IntegrityError, errors.OperationalError, errors.ProgrammingError) as e:
                # Nothing was written if a statement failed. A batch that stalled the cluster must
                # not be sent again.
                alone = e.kind in ("Sql", "Constraint")
                if not alone or e.code in _ENDED or in_transaction != self._native.in_transaction:
                    raise
            if len(batch) > _RETRY_PARTS:
                size = len(batch) // _RETRY_PARTS
                parts = (batch[i : i + size] for i in range(0, len(batch), size))
                return [done for part in parts for done in self._execute_batch(statement, part)]
        return [self.execute(statement, values)[0] for values in batch]

    def begin_for(self, statement: Statement) -> bool:
        """Begin the implicit transaction that a statement needs, and return whether one began."""
        if self.lost is not None:
            if statement.commits or statement.rolls_back:
                return False
            self._check_lost()
        if self.autocommit is True or self._native.in_transaction:
            return False
        if self.autocommit is False:
            # An error ended the previous transaction.
            self.control("BEGIN")
        elif self.isolation_level is not None and statement.begins:
            self.control(f"BEGIN {self.isolation_level}")
        else:
            return False
        return True

    def undo_begin(self, error: BaseException) -> None:
        """Roll back an implicit transaction whose first statement was interrupted."""
        interrupted = isinstance(error, errors.Error) and error.code == "CANCELLED"
        if (interrupted or isinstance(error, KeyboardInterrupt)) and not self.wrote:
            self.end(commit=False)

    def begin_alone(self) -> None:
        """Begin a transaction if ``autocommit`` requires one, ignoring ``isolation_level``."""
        self._check_lost()
        if self.autocommit is False and not self._native.in_transaction:
            self.control("BEGIN")

    def begin_script(self) -> None:
        self.begin_alone()
        self.commit_for_script()

    def commit_for_script(self) -> None:
        if self.autocommit == LEGACY_TRANSACTION_CONTROL and self._native.in_transaction:
            self.commit()

    def end(self, commit: bool) -> None:
        """Implement `Connection.commit` and `Connection.rollback`."""
        if not commit:
            self.lost = None
        if self.autocommit is True:
            return
        try:
            if self.lost is not None or self._native.in_transaction:
                if commit:
                    self.commit()
                else:
                    self.control("ROLLBACK")
        finally:
            if self.autocommit is False and not self._native.in_transaction:
                self.control("BEGIN")
