"""Connects backups and loads to the application's paths and file objects."""

import io
import os
from collections.abc import Callable, Mapping
from typing import Any
lazy import warnings

from .._generated import BackupProgress, BackupSummary, make_backup_progress, make_backup_summary
from .._quorumlite import NativeNode
from .._tasks import IS_ASYNC, maybe_await, run

_CHUNK_BYTES = 1 << 20


def _file_object(target: object, method: str) -> Any:
    """Return ``target`` if it is a binary file object with ``method``, or ``None`` for a path."""
    if isinstance(target, (str, bytes, os.PathLike)):
        return None
    if isinstance(target, io.TextIOBase) or not hasattr(target, method):
        name = type(target).__name__
        raise TypeError(f"path must be a path or a file object in binary mode, not {name}")
    return target


async def _write_all(file: Any, chunk: bytes) -> None:
    while chunk:
        written = await maybe_await(file.write(chunk))
        # Only unbuffered files write partially.
        if not isinstance(file, io.RawIOBase):
            break
        if not isinstance(written, int):
            raise BlockingIOError("a backup needs a blocking file object")
        chunk = chunk[written:]
    if IS_ASYNC:
        if hasattr(file, "drain"):
            await file.drain()


async def _read_chunk(file: Any) -> bytes:
    chunk = await maybe_await(file.read(_CHUNK_BYTES))
    # A non-blocking file returns None, which must not be mistaken for the end.
    if not isinstance(chunk, (bytes, bytearray, memoryview)):
        raise TypeError(f"read() must return bytes, not {type(chunk).__name__}")
    return bytes(chunk)


async def write_backup(
    node: NativeNode,
    target: object,
    options: Mapping[str, object],
    progress: Callable[[BackupProgress], object] | None,
) -> BackupSummary:
    """Implement ``AsyncDatabase.backup``."""
    file = _file_object(target, "write")
    backup = node.backup(target if file is None else None, options)
    try:
        while True:
            step = await run(backup.next)
            if isinstance(step, bytes):
                await _write_all(file, step)
            elif "index" in step:
                return make_backup_summary(step)
            elif progress is not None:
                progress(make_backup_progress(step))
    finally:
        backup.close()


def _loaded(fields: dict[str, Any]) -> BackupSummary:
    for message in fields["warnings"]:
        warnings.warn(message, stacklevel=4)
    return make_backup_summary(fields)


async def load_backup(node: NativeNode, source: object, key: str | None) -> BackupSummary:
    """Implement ``AsyncDatabase.load``."""
    file = _file_object(source, "read")
    if file is None:
        return _loaded(await run(node.load, source, key))
    upload = node.upload()
    try:
        while chunk := await _read_chunk(file):
            await run(upload.write, chunk)
        return _loaded(await run(upload.finish, key))
    finally:
        upload.close()
