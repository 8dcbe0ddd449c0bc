# @generated from _async/migrations.py by scripts/generate_sync.py.
"""Runs the steps of a native migrator, and the migrations that are functions."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from .._enclosing import enclosing
from .._errors import ConfigError, ConflictError
from .._generated import MigrationProgress, make_migration_progress
from .._migrations import MigrationReport
from .._quorumlite import NativeMigrator, NativeTransaction
from .._tracing import Tracer
from .transaction import Transaction


def run_migrator(
    migrator: NativeMigrator,
    functions: Mapping[int, Callable[[Any], object]],
    tracer: Tracer,
    on_progress: Callable[[MigrationProgress], None] = lambda now: None,
) -> MigrationReport:
    """Run ``migrator`` to its end. ``functions`` has the migrations without SQL, by version."""
    first_failure: Exception | None = None
    try:
        while not isinstance((step := (migrator.next().wait())), list):
            if isinstance(step, dict):
                on_progress(make_migration_progress(step))
                continue
            version, transaction = step
            try:
                _call(version, functions[version], transaction, tracer)
            except Exception as error:
                is_conflict = isinstance(error, ConflictError)
                message = f"{type(error).__name__}: {error}"
                if not migrator.report_failure(message, is_conflict).wait():
                    raise
                if not is_conflict:
                    first_failure = first_failure or error
        return MigrationReport(*map(tuple, step))
    except ConfigError as error:
        if first_failure is None:
            raise
        raise error from first_failure
    finally:
        migrator.close().wait()


def _call(
    version: int, function: Callable[[Any], object], native: NativeTransaction, tracer: Tracer
) -> None:
    with enclosing(native):
        result = function(Transaction._of(native, Tracer(tracer.hook, native.database)))
        if isinstance(result, Awaitable):
            raise TypeError(f"migration {version} is async: use quorumlite.aio")
