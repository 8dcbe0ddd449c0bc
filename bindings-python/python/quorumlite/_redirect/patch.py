"""Replaces ``connect``, ``Connection`` and ``Cursor`` in ``sqlite3``.

An application may use one subclass of ``sqlite3.Connection`` for plain and for redirected files.
Initializing it with a redirected file changes the object's class to one that has ``dbapi2``'s
methods between those of the subclass and those of ``sqlite3``. Cursors work in the same way.
"""

from __future__ import annotations

import sqlite3
from abc import ABCMeta
from collections.abc import Callable
from functools import lru_cache, wraps
from types import MethodDescriptorType, WrapperDescriptorType
from typing import Any

from .. import dbapi2
from .files import find

_connect = sqlite3.connect
_PlainConnection: Any = sqlite3.Connection
_PlainCursor: Any = sqlite3.Cursor
_OURS: dict[type, Any] = {_PlainConnection: dbapi2.Connection, _PlainCursor: dbapi2.Cursor}

# `sqlite3.Row` requires that a cursor's C fields are initialized, which takes a connection.
_closed = _connect(":memory:", check_same_thread=False)
_closed.close()


class _Either(ABCMeta):
    """Makes a class stand for both implementations. ``ABCMeta`` permits abstract mixins."""

    def __instancecheck__(cls, instance: object) -> bool:
        return issubclass(type(instance), cls)

    def __subclasscheck__(cls, subclass: type) -> bool:
        if cls is Connection or cls is Cursor:
            (plain,) = cls.__bases__
            return issubclass(subclass, (plain, _OURS[plain]))
        return type.__subclasscheck__(cls, subclass)

    def __getattribute__(cls, name: str) -> Any:
        found = super().__getattribute__(name)
        is_method = isinstance(found, (MethodDescriptorType, WrapperDescriptorType))
        return _unbound(found) if is_method and found.__objclass__ in _OURS else found


def _unbound(plain: Any) -> Any:
    """Support calls such as ``sqlite3.Cursor.execute(cursor, sql)``."""
    ours = _OURS[plain.__objclass__]

    def method(self: object, /, *args: Any, **kwargs: Any) -> Any:
        chosen = getattr(ours, plain.__name__) if isinstance(self, ours) else plain
        return chosen(self, *args, **kwargs)

    return method


def _combine(cls: type, plain: type) -> Any:
    if issubclass(cls, _OURS[plain]):
        return cls
    return type(cls.__name__, (cls, _OURS[plain], plain), {"__module__": cls.__module__})


_redirected: Callable[[type, type], Any] = lru_cache(256)(_combine)


class Connection(sqlite3.Connection, metaclass=_Either):
    """A connection to a plain or a redirected file."""

    __module__ = "sqlite3"

    def __init__(self, database: Any, *args: Any, **kwargs: Any) -> None:
        if find(database):
            self.__class__ = _redirected(type(self), _PlainConnection)
        super().__init__(database, *args, **kwargs)


class Cursor(sqlite3.Cursor, metaclass=_Either):
    """A cursor of either kind of connection."""

    __module__ = "sqlite3"

    def __init__(self, connection: Any, /) -> None:
        if isinstance(connection, _OURS[_PlainConnection]):
            _PlainCursor.__init__(self, _closed)
            self.__class__ = _redirected(type(self), _PlainCursor)
        super().__init__(connection)


@wraps(_connect)
def connect(database: Any, *args: Any, **kwargs: Any) -> Any:
    if not find(database):
        return _connect(database, *args, **kwargs)
    factory = args[4] if len(args) > 4 else kwargs.get("factory", Connection)
    if factory is Connection or factory is _PlainConnection:
        factory = dbapi2.Connection
    elif isinstance(factory, type) and issubclass(factory, _PlainConnection):
        # The subclass may have been defined before `install`.
        factory = _redirected(factory, _PlainConnection)
    return factory(database, *args, **kwargs)


def apply() -> None:
    """Patch the modules once, so that wrappers which others add later stay in place."""
    if sqlite3.Connection is Connection:
        return
    for module in (sqlite3, sqlite3.dbapi2):
        vars(module).update(connect=connect, Connection=Connection, Cursor=Cursor)
