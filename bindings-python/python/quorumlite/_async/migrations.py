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
    raised: Exception | None = None
    cause: Exception | None = None
    try:
        while True:
            step = await run(migrator.next, _failure(raised))
            if step is None:
                assert raised is not None
                raise raised
            if cause is None and not isinstance(raised, ConflictError):
                cause = raised
            raised = None
            if isinstance(step, list):
                return MigrationReport(*map(tuple, step))
            if isinstance(step, dict):
                on_progress(make_migration_progress(step))
                continue
            version, transaction = step
            try:
                await _call(version, functions[version], transaction, tracer)
            except Exception as error:
                raised = error
    except ConfigError as error:
        if cause is None:
            raise
        raise error from cause
    finally:
        # Its traceback refers to this frame, and the cycle would keep the caller's node open.
        raised = cause = None
        await run(migrator.close, even_if_cancelled=True)


def _failure(error: Exception | None) -> tuple[str, bool] | None:
    if error is None:
        return None
    return f"{type(error).__name__}: {error}", isinstance(error, ConflictError)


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
