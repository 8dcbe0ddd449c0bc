"""Between the steps of a backup or a load, and the file objects of the application."""

from __future__ import annotations

import io
import os
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from ._types import BackupProgress, BackupSummary

if TYPE_CHECKING:
    from ._quorumlite import NativeNode, _BackupStep

PIECE = 1 << 20
"""So many bytes are read at once."""


def stream_of(given: object, method: str) -> Any:
    """Give the file object that has ``method``; ``None`` for a path."""
    if isinstance(given, (str, bytes, os.PathLike)):
        return None
    if isinstance(given, io.TextIOBase) or not hasattr(given, method):
        name = type(given).__name__
        raise TypeError(f"path must be a path or a file object in binary mode, not {name}")
    return given


def rest_of(piece: bytes, written: object, stream: object) -> bytes:
    """Give what is left of a piece: a file without a buffer may take a part."""
    if not isinstance(stream, io.RawIOBase):
        return b""
    if not isinstance(written, int):
        raise BlockingIOError("a backup needs a file object that blocks")
    return piece[written:]


def checked(piece: object) -> bytes:
    """Give what ``read`` gave, if that is bytes: anything else is not the end of the file."""
    if not isinstance(piece, (bytes, bytearray, memoryview)):
        raise TypeError(f"read() must give bytes, not {type(piece).__name__}")
    return bytes(piece)


def take(
    step: _BackupStep, progress: Callable[[BackupProgress], object] | None
) -> bytes | BackupSummary:
    """Tell ``progress`` what is for it; give the bytes to write, or the summary at the end."""
    if isinstance(step, bytes):
        return step
    if len(step) == 2:
        return BackupSummary(*step)
    if progress is not None:
        progress(BackupProgress(*step))
    return b""


def write_backup(
    node: NativeNode,
    to: object,
    options: tuple[str, bool, bool, bool, int] = ("sqlite", False, False, False, 0),
    progress: Callable[[BackupProgress], object] | None = None,
) -> BackupSummary:
    """Carry out ``Node.backup``."""
    stream = stream_of(to, "write")
    backup = node.backup(to if stream is None else None, *options)
    try:
        while isinstance(step := take(backup.next().wait(), progress), bytes):
            while step:
                step = rest_of(step, stream.write(step), stream)
        return step
    finally:
        backup.close()
