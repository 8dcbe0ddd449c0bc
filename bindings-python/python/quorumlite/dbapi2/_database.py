"""What `connect` takes for a database: a node, or where one is to be opened."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from typing import Any, TypeAlias
from urllib.parse import parse_qsl, unquote, unquote_to_bytes, urlsplit

from .._errors import ConfigError, OperationalError
from .._node import open
from .._sync.node import Node
from ..aio import AsyncNode
from . import _constants as codes

Database: TypeAlias = str | bytes | os.PathLike[str] | os.PathLike[bytes] | Node | AsyncNode
"""A directory, ``":memory:"``, a URL, or a node that is open."""
NODES = (Node, AsyncNode)

_FILES = (".db", ".sqlite", ".sqlite3")
_TYPES = {name: text.removesuffix(" | None") for name, text in open.__annotations__.items()}
_NUMBERS = {"float": float, "int": int}
_LISTS = [name for name in _TYPES if _TYPES[name] == "Sequence[str]"]
OPTIONS = frozenset(_TYPES) - {"dir", "return", "timeout"}
"""The options of ``open`` that a URL may have. ``timeout`` is another one in `sqlite3`."""


def open_database(
    database: Database, uri: bool, options: dict[str, Any]
) -> tuple[Node | AsyncNode, Node | None, bool]:
    """Give the node, the same if it is to be closed with the connection, and "only to read"."""
    if isinstance(database, NODES):
        if options:
            raise TypeError(f"the node is open: it does not take {', '.join(options)}")
        return database, None, False
    name = os.fsdecode(database)
    read_only = False
    if name.startswith("quorumlite:"):
        name, from_url = _parsed(name)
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


def _parsed(url: str) -> tuple[str, dict[str, Any]]:
    """Take ``quorumlite:///dir?listen=…&join=…`` apart. Messages leave values out: secrets."""
    parts = urlsplit(url)
    if parts.netloc:
        raise ConfigError(
            f"the URL names a host ({parts.hostname}), and a node is a directory of this machine: "
            "write quorumlite:///dir?join=host:port"
        )
    if parts.fragment:
        raise ConfigError("write # in a URL as %23: what follows it would be lost")
    query: dict[str, str | list[str]] = dict(parse_qsl(parts.query, keep_blank_values=True))
    for name in _LISTS:
        if name in query:
            query[name] = [value for key, value in parse_qsl(parts.query) if key == name]
    return unquote(parts.path), options_of(query)


def options_of(query: Mapping[str, str | Iterable[str]]) -> dict[str, Any]:
    """Make options of ``open`` from texts."""
    options: dict[str, Any] = {}
    for name, value in query.items():
        if name not in OPTIONS:
            raise ConfigError(f"a URL has no option {name}: {', '.join(sorted(OPTIONS))}")
        if name in _LISTS:
            values = [value] if isinstance(value, str) else value
            options[name] = [address for text in values for address in text.split(",")]
        elif not isinstance(value, str):
            raise ConfigError(f"{name} stands in the URL more than once")
        elif _TYPES[name] == "bool":
            options[name] = value.lower() in ("1", "true", "yes", "on")
        else:
            try:
                options[name] = _NUMBERS.get(_TYPES[name], str)(value)
            except ValueError:
                raise ConfigError(f"{name} in the URL must be a number") from None
    return options


def _file(uri: str) -> tuple[str, bool]:
    """Take a ``file:`` URI of SQLite's apart."""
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
