"""Resolves the `database` argument of `connect` to a node."""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from typing import Any, TypeAlias
from urllib.parse import parse_qsl, unquote_to_bytes, urlsplit

from .._async.node import AsyncNode
from .._errors import ConfigError, OperationalError
from .._node import open, open_shared
from .._quorumlite import parse_url
from .._redirect.files import find as find_redirected
from .._sync.node import Node
from . import _constants as codes

Database: TypeAlias = str | bytes | os.PathLike[str] | os.PathLike[bytes] | Node | AsyncNode
"""A directory, ``":memory:"``, a URL, or a node that is open."""
NODES = (Node, AsyncNode)

_FILES = (".db", ".sqlite", ".sqlite3")
OPTIONS = frozenset(open.__annotations__) - {"dir", "return", "timeout"}
"""The options of ``open`` that a URL may have. ``timeout`` has another meaning in `sqlite3`."""
SESSION_OPTIONS = frozenset(("consistency", "transaction_mode", "idle_timeout", "total_timeout"))
"""The options that apply to one connection."""


def url_options(url: str) -> dict[str, Any]:
    """Return the node and session options of a ``quorumlite:`` URL, including ``dir``."""
    base, _, query = url.partition("?")
    options: dict[str, Any] = {}
    others = []
    for pair in query.split("&"):
        name, _, text = pair.partition("=")
        if name not in SESSION_OPTIONS:
            others.append(pair)
        elif name in options:
            raise _invalid_url(f"{name} appears in the URL more than once")
        else:
            try:
                options[name] = float(text) if name.endswith("_timeout") else text
            except ValueError:
                raise _invalid_url(f"{name} in the URL must be a number") from None
    return parse_url(f"{base}?{'&'.join(others)}") | options


def _invalid_url(message: str) -> ConfigError:
    return ConfigError(message, kind="Config", code="CONFIG_URL")


def split_options(
    database: Database, options: dict[str, Any]
) -> tuple[Database, dict[str, Any], dict[str, Any]]:
    """Resolve a URL. Return the database, the node's options and the session's options."""
    if not isinstance(database, NODES) and (url := os.fsdecode(database)).startswith("quorumlite:"):
        from_url = url_options(url)
        database = from_url.pop("dir")
        options = from_url | options
    of_node = {name: value for name, value in options.items() if name not in SESSION_OPTIONS}
    return database, of_node, {name: options.get(name) for name in SESSION_OPTIONS}


def open_database(
    database: Database, uri: bool, options: dict[str, Any]
) -> tuple[Node | AsyncNode, Callable[[], Node] | None, bool]:
    """Return the node, a function that reopens its directory, and whether it is read-only."""
    if isinstance(database, NODES):
        if options:
            raise TypeError(f"the node is already open: omit {', '.join(options)}")
        return database, None, False
    if redirected := find_redirected(database):
        file, mode = redirected
        if options:
            raise TypeError(f"{file.path} is redirected: omit {', '.join(options)}")
        return file.node(), file.node, mode == "ro"
    name = os.fsdecode(database)
    read_only = False
    if uri and name.startswith("file:") and not _is_memory(name):
        name, read_only = _file(name)
    # Code that was written for `sqlite3` counts on this error.
    if name.endswith(_FILES) and not os.path.isdir(folder := os.path.dirname(name) or "."):
        raise _no_directory(folder)
    if name in ("", ":memory:") or _is_memory(name):
        return open(name or ":memory:", **options), None, read_only
    node = open_shared(name, **options)
    # The working directory may change before a fork.
    path = name if os.path.isabs(name) else os.path.join(os.getcwd(), name)
    return node, partial(open_shared, path, **options), read_only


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
