"""The redirected files, and their nodes."""

from __future__ import annotations

import os
from typing import Any

from .. import _exit, _quorumlite
from .._sync.node import Node


class _ProcessNode(Node):
    """A node that stays open when its connections close."""

    __slots__ = ()

    def close(self) -> None:
        pass

    def __del__(self) -> None:
        pass


class File:
    """A redirected file. ``position`` is its index in ``QUORUMLITE_DATABASES``."""

    def __init__(self, path: str, position: int) -> None:
        self.path = path
        self.position = position
        self._node: Node | None = None
        self._connected_pid: int | None = None

    def start(self, *, is_connecting: bool) -> Node:
        """Open the node. Concurrent and repeated calls get handles on the same one."""
        _exit.prepare()
        native = _quorumlite.redirect_open(self.path, self.position, is_connecting).wait()
        self._node = node = _ProcessNode._of(native, f"{self.path}.quorumlite")
        return node

    def node(self) -> Node:
        """Return the node for a new connection."""
        # The application may have forked, or removed the folder with the database.
        if self._node and self._connected_pid == os.getpid() and os.path.exists(self.path):
            return self._node
        node = self.start(is_connecting=True)
        self._connected_pid = os.getpid()
        return node


_files: dict[str, File] = {}


def add(paths: list[str]) -> None:
    """Redirect these resolved paths."""
    for position, path in enumerate(paths):
        _files.setdefault(path, File(path, position))


def start_members() -> None:
    """Start the cluster members, whose votes are needed even if the application is idle."""
    for file in _files.values():
        if _quorumlite.redirect_must_start(file.path, file.position):
            file.start(is_connecting=False)


def find(database: Any) -> tuple[File, str] | None:
    """Return the redirected file that an argument of ``connect`` names, and its URI ``mode``."""
    if not _files or not isinstance(database, (str, bytes, os.PathLike)):
        return None
    name, mode = os.fsdecode(database), "rwc"
    # Some builds of SQLite accept a URI without `uri=True`.
    if name.startswith("file:"):
        from urllib.parse import parse_qsl, urlsplit

        uri = urlsplit(name)
        name, query = _uri_path(uri.path), dict(parse_qsl(uri.query))
        mode = "ro" if query.get("immutable") == "1" else query.get("mode", mode)
    if mode == "memory" or name in ("", ":memory:"):
        return None
    file = _files.get(name) or _files.get(_quorumlite.redirect_resolve(name))
    # SQLite reports the missing file, and creates nothing in these modes.
    if file is None or (mode != "rwc" and not os.path.exists(file.path)):
        return None
    return file, mode


def _uri_path(path: str) -> str:
    from urllib.parse import unquote

    path = unquote(path, errors="surrogateescape")
    return path[1:] if os.name == "nt" and path[2:3] == ":" else path
