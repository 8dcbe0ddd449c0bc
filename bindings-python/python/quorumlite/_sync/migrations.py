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
    raised: Exception | None = None
    cause: Exception | None = None
    try:
        while True:
            step = migrator.next(_failure(raised)).wait()
            if step is None:
                assert raised is not None
                raise raised
            if cause is None and (not isinstance(raised, ConflictError)):
                cause = raised
            raised = None
            if isinstance(step, list):
                return MigrationReport(*map(tuple, step))
            if isinstance(step, dict):
                on_progress(make_migration_progress(step))
                continue
            version, transaction = step
            try:
                _call(version, functions[version], transaction, tracer)
            except Exception as error:
                raised = error
    except ConfigError as error:
        if cause is None:
            raise
        raise error from cause
    finally:
        raised = cause = None
        migrator.close().wait()


def _failure(error: Exception | None) -> tuple[str, bool] | None:
    if error is None:
        return None
    return (f"{type(error).__name__}: {error}", isinstance(error, ConflictError))


def _call(
    version: int, function: Callable[[Any], object], native: NativeTransaction, tracer: Tracer
) -> None:
    with enclosing(native):
        result = function(Transaction._of(native, Tracer(tracer.hook, native.database)))
        if isinstance(result, Awaitable):
            raise TypeError(f"migration {version} is async: use quorumlite.aio")
