"""Resolves the `database` argument of `connect` to a node."""

from __future__ import annotations

import os
from typing import Any, TypeAlias
from urllib.parse import parse_qsl, unquote_to_bytes, urlsplit

from .._errors import OperationalError
from .._node import open
from .._quorumlite import parse_url
from .._sync.node import Node
from ..aio import AsyncNode
from . import _constants as codes

Database: TypeAlias = str | bytes | os.PathLike[str] | os.PathLike[bytes] | Node | AsyncNode
"""A directory, ``":memory:"``, a URL, or a node that is open."""
NODES = (Node, AsyncNode)

_FILES = (".db", ".sqlite", ".sqlite3")
OPTIONS = frozenset(open.__annotations__) - {"dir", "return", "timeout"}
"""The options of ``open`` that a URL may have. ``timeout`` has another meaning in `sqlite3`."""


def open_database(
    database: Database, uri: bool, options: dict[str, Any]
) -> tuple[Node | AsyncNode, Node | None, bool]:
    """Return the node, the node again if the connection owns it, and whether it is read-only."""
    if isinstance(database, NODES):
        if options:
            raise TypeError(f"the node is open: it does not take {', '.join(options)}")
        return database, None, False
    name = os.fsdecode(database)
    read_only = False
    if name.startswith("quorumlite:"):
        from_url = parse_url(name)
        name = from_url.pop("dir")
        options = from_url | options
    elif uri and name.startswith("file:") and not _is_memory(name):
        name, read_only = _file(name)
    # Code that was written for `sqlite3` counts on this error.
    if name.endswith(_FILES) and not os.path.isdir(folder := os.path.dirname(name) or "."):
        raise _no_directory(folder)
    node = open(name or ":memory:", **options)
    return node, node, read_only


def _is_memory(uri: str) -> bool:
    return uri.startswith("file::memory:") or "mode=memory" in uri


def _file(uri: str) -> tuple[str, bool]:
    """Parse a SQLite ``file:`` URI."""
    parts = urlsplit(uri)
    name = os.fsdecode(unquote_to_bytes(os.fsencode(parts.path)))
    mode = dict(parse_qsl(parts.query)).get("mode")
    if mode in ("ro", "rw") and name != ":memory:" and not os.path.isdir(name):
        raise _no_directory(name)
    return name, mode == "ro"


def _no_directory(name: str) -> OperationalError:
    error = OperationalError(f"unable to open database file: there is no directory {name}")
    error.sqlite_errorcode = codes.SQLITE_CANTOPEN
    error.sqlite_errorname = "SQLITE_CANTOPEN"
    return error
