"""Runs the steps of a native migrator, and the migrations that are functions."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from .._enclosing import enclosing
from .._errors import ConfigError, ConflictError
from .._generated import MigrationProgress, make_migration_progress
from .._migrations import MigrationReport
from .._quorumlite import NativeMigrator, NativeTransaction
from .._tasks import IS_ASYNC, run
from .._tracing import Tracer
from .transaction import AsyncTransaction


async def run_migrator(
    migrator: NativeMigrator,
    functions: Mapping[int, Callable[[Any], object]],
    tracer: Tracer,
    on_progress: Callable[[MigrationProgress], None] = lambda now: None,
) -> MigrationReport:
    """Run ``migrator`` to its end. ``functions`` has the migrations without SQL, by version."""
    # If other databases continue after a function has failed, the final error has only its text.
    first_failure: Exception | None = None
    try:
        while not isinstance(step := await run(migrator.next), list):
            if isinstance(step, dict):
                on_progress(make_migration_progress(step))
                continue
            version, transaction = step
            try:
                await _call(version, functions[version], transaction, tracer)
            except Exception as error:
                is_conflict = isinstance(error, ConflictError)
                message = f"{type(error).__name__}: {error}"
                if not await run(migrator.report_failure, message, is_conflict):
                    raise
                if not is_conflict:
                    first_failure = first_failure or error
        return MigrationReport(*map(tuple, step))
    except ConfigError as error:
        if first_failure is None:
            raise
        raise error from first_failure
    finally:
        await run(migrator.close, even_if_cancelled=True)


async def _call(
    version: int, function: Callable[[Any], object], native: NativeTransaction, tracer: Tracer
) -> None:
    with enclosing(native):
        result = function(AsyncTransaction._of(native, Tracer(tracer.hook, native.database)))
        # The wrong kind of function would be recorded as applied without having run.
        if IS_ASYNC:
            if not isinstance(result, Awaitable):
                raise TypeError(f"migration {version} must be an async function")
            await result
        elif isinstance(result, Awaitable):
            raise TypeError(f"migration {version} is async: use quorumlite.aio")
