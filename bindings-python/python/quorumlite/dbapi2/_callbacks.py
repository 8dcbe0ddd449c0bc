"""`Callbacks`: a connection's user-defined functions, with errors as `sqlite3` reports them."""

from __future__ import annotations

import operator
import warnings
from collections.abc import Callable
from threading import get_ident
from types import BuiltinFunctionType
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from .. import _quorumlite
from .._errors import DataError, Error, OperationalError, ProgrammingError
from ._constants import SQLITE_DENY, SQLITE_TOOBIG
from ._types import contiguous

if TYPE_CHECKING:
    from .._quorumlite import NativeNode, NativeSession, Operation, Relay

_T = TypeVar("_T")

# SQLite's limits.
_MAX_NAME_BYTES = 255
_MAX_ARGUMENTS = 127

_shows_tracebacks = False
# The built-in SQL functions, which are the same on all nodes of a process.
_built_in: set[bytes] = set()
# These modules' functions have built-in equivalents, which are faster.
_EQUIVALENT = ("django.db.backends.sqlite3.", "sqlalchemy.dialects.sqlite.")


def enable_callback_tracebacks(flag: bool, /) -> None:
    """Hand the exceptions of callbacks to ``sys.unraisablehook``, which prints them."""
    global _shows_tracebacks
    _shows_tracebacks = bool(flag)


def report(error: Exception, callback: object) -> None:
    """Report a callback's exception if tracebacks are enabled."""
    if _shows_tracebacks:
        _quorumlite.unraisable(error, callback)


class _Callback(NamedTuple):
    kind: str
    name: str
    number: int
    """The argument count, or the number of instructions between calls."""
    call: Callable[..., Any]


class Callbacks:
    """Runs callbacks on the thread that waits for the statement, as `sqlite3` does."""

    def __init__(self, node: NativeNode, session: NativeSession) -> None:
        self._node, self._session = node, session
        self._by_key: dict[object, _Callback] = {}
        self._relay: Relay | None = None
        self.allows_extensions = False
        self._extensions: list[tuple[str, str | None]] = []
        # The thread that is running callbacks.
        self.serving: int | None = None

    def name(self, kind: str, name: str, arity: int, call: Callable[..., Any] | None) -> None:
        """Define a function or a collation, or remove it."""
        if not isinstance(name, str):
            raise TypeError(f"the name must be str, not {type(name).__name__}")
        folded = str.encode(name).lower()
        if b"\0" in folded:
            raise ValueError("embedded null character")
        if len(folded) > _MAX_NAME_BYTES or not -1 <= operator.index(arity) <= _MAX_ARGUMENTS:
            raise (ProgrammingError if kind == "window" else OperationalError)(
                f"Error creating {name}: a name has up to {_MAX_NAME_BYTES} bytes, and a function "
                f"up to {_MAX_ARGUMENTS} arguments, or -1 for any number"
            )
        if kind != "collation" and self._is_built_in(folded):
            if str(getattr(call, "__module__", "")).startswith(_EQUIVALENT):
                return
            if not _quorumlite.can_override(name):
                if call is not None and not isinstance(call, BuiltinFunctionType):
                    message = f"{name}() is built in and cannot be overridden: use another name"
                    warnings.warn(message, RuntimeWarning, stacklevel=4)
                return
        self.put((kind == "collation", folded, arity), kind, name, arity, call)

    def _is_built_in(self, function: bytes) -> bool:
        if not _built_in:
            names = "SELECT CAST(lower(name) AS BLOB) FROM pragma_function_list"
            _built_in.update(
                row[0] for row in self._node.query_wait(names, None, "none", None, None)
            )
        return function in _built_in

    def put(
        self, key: object, kind: str, name: str, number: int, call: Callable[..., Any] | None
    ) -> None:
        """Replace the callback with this key; ``None`` removes it."""
        if call is not None and not callable(call):
            raise TypeError("parameter must be callable")
        self.check_outside()
        self._by_key.pop(key, None)
        if call is not None:
            self._by_key[key] = _Callback(kind, name, number, call)
        all_ = [(c.kind, c.name, c.number) for c in self._by_key.values()]
        relay = self._session.set_callbacks(all_)
        self._relay = relay if all_ else None

    def load_extension(self, path: str, entry_point: str | None) -> None:
        """Add the functions and collations of a library."""
        self.check_outside()
        self._session.load_extension(path, entry_point)
        self._extensions.append((path, entry_point))

    def restore(self, old: Callbacks) -> None:
        """Register the callbacks of an earlier session."""
        self.allows_extensions = old.allows_extensions
        for extension in old._extensions:
            self.load_extension(*extension)
        for key, callback in old._by_key.items():
            self.put(key, *callback)

    @property
    def authorizes(self) -> bool:
        """Whether there is an authorizer."""
        return "authorizer" in self._by_key

    def check_outside(self) -> None:
        """Refuse use from inside a callback, which would deadlock on its own statement."""
        if self.serving == get_ident():
            raise ProgrammingError(
                "a callback cannot use the connection whose statement has called it: use another "
                "connection"
            )

    def wait(self, operation: Operation[_T]) -> _T:
        """Wait for a statement, and run its calls meanwhile."""
        relay = self._relay
        if relay is None or operation.done:
            return operation.wait()
        calls = _Calls(relay, list(self._by_key.values()))
        self.serving = get_ident()
        try:
            relay.watch(operation)
            while not operation.done:
                if (call := relay.take()) is not None:
                    calls.answer(*call)
        except BaseException:
            operation.cancel()
            relay.fail("interrupted")
            raise
        finally:
            self.serving = None
        try:
            return operation.wait()
        except Error as error:
            raise calls.reported(error) from calls.failure


class _Calls:
    """The callback invocations of one statement."""

    def __init__(self, relay: Relay, callbacks: list[_Callback]) -> None:
        self._relay, self._callbacks = relay, callbacks
        self._groups: dict[int, Any] = {}
        self._windows: set[int] = set()
        self.failure: Exception | None = None

    def answer(self, number: int, method: str, group: int, arguments: tuple[Any, ...]) -> None:
        kind, _, _, call = self._callbacks[number]
        method = "__init__" if method == "start" else method
        message = "user-defined function raised exception"
        try:
            if method == "call":
                self._relay.answer(_RESULTS.get(kind, _value)(call(*arguments)))
                return
            message = "user-defined aggregate's '{}' method not defined"
            find = self._groups.pop if method == "finalize" else self._groups.get
            bound = call if method == "__init__" else getattr(find(group), method)
            message = "user-defined aggregate's '{}' method raised error"
            result = bound(*arguments)
            if method == "__init__":
                self._groups[group] = result
            elif method == "value":
                self._windows.add(group)
            self._relay.answer(_value(result) if method in ("value", "finalize") else None)
        except Exception as error:
            report(error, call)
            if method == "finalize" and group in self._windows:
                # SQLite has all its values.
                self._relay.answer(None)
            else:
                self.failure = self.failure or error
                self._relay.fail(message.format(method))

    def reported(self, error: Error) -> Exception:
        """Return the exception that `sqlite3` raises for this failure."""
        if isinstance(self.failure, MemoryError):
            return MemoryError()
        if isinstance(self.failure, OverflowError):
            return DataError(
                "string or blob too big",
                kind="Sql",
                code="SQLITE_TOOBIG",
                sqlite_code=SQLITE_TOOBIG,
            )
        return error


def _value(result: Any) -> Any:
    if result is None or isinstance(result, int | float | str | bytes):
        return result
    return contiguous(result)


_RESULTS: dict[str, Callable[[Any], Any]] = {
    "collation": lambda order: max(-1, min(1, operator.index(order))),
    "authorizer": lambda code: code if isinstance(code, int) and 0 <= code <= 2 else SQLITE_DENY,
    "progress": bool,
}
