# @generated from _async/backup.py by scripts/generate_sync.py.
"""Connects backups and loads to the application's paths and file objects."""

import io
import os
from collections.abc import Callable, Mapping
from typing import Any
lazy import warnings

from .._generated import BackupProgress, BackupSummary, make_backup_progress, make_backup_summary
from .._quorumlite import NativeNode

_CHUNK_BYTES = 1 << 20


def _file_object(target: object, method: str) -> Any:
    """Return ``target`` if it is a binary file object with ``method``, or ``None`` for a path."""
    if isinstance(target, (str, bytes, os.PathLike)):
        return None
    if isinstance(target, io.TextIOBase) or not hasattr(target, method):
        name = type(target).__name__
        raise TypeError(f"path must be a path or a file object in binary mode, not {name}")
    return target


def _write_all(file: Any, chunk: bytes) -> None:
    while chunk:
        written = file.write(chunk)
        if not isinstance(file, io.RawIOBase):
            break
        if not isinstance(written, int):
            raise BlockingIOError("a backup needs a blocking file object")
        chunk = chunk[written:]


def _read_chunk(file: Any) -> bytes:
    chunk = file.read(_CHUNK_BYTES)
    if not isinstance(chunk, (bytes, bytearray, memoryview)):
        raise TypeError(f"read() must return bytes, not {type(chunk).__name__}")
    return bytes(chunk)


def write_backup(
    node: NativeNode,
    target: object,
    options: Mapping[str, object],
    progress: Callable[[BackupProgress], object] | None,
) -> BackupSummary:
    """Implement ``Database.backup``."""
    file = _file_object(target, "write")
    backup = node.backup(target if file is None else None, options)
    try:
        while True:
            step = backup.next().wait()
            if isinstance(step, bytes):
                _write_all(file, step)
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


def load_backup(node: NativeNode, source: object, key: str | None) -> BackupSummary:
    """Implement ``Database.load``."""
    file = _file_object(source, "read")
    if file is None:
        return _loaded(node.load(source, key).wait())
    upload = node.upload()
    try:
        while chunk := (_read_chunk(file)):
            upload.write(chunk).wait()
        return _loaded(upload.finish(key).wait())
    finally:
        upload.close()
