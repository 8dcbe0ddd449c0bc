"""The classes and registries that this package shares with the standard library's `sqlite3`.

Python can be built without that module. Private substitutes are used then.
"""

from types import SimpleNamespace
from typing import TYPE_CHECKING

__all__ = ["standard"]

_EXCEPTIONS = (
    *("Warning", "Error", "InterfaceError", "DatabaseError", "DataError", "OperationalError"),
    *("IntegrityError", "InternalError", "ProgrammingError", "NotSupportedError"),
)

if TYPE_CHECKING:
    import sqlite3 as standard
else:
    try:
        # The extension module imports faster than the package, which applications may also replace.
        import _sqlite3 as standard
    except ImportError:
        standard = SimpleNamespace(
            **{name: type(name, (Exception,), {}) for name in _EXCEPTIONS},
            **{name: type(name, (), {}) for name in ("PrepareProtocol", "Row")},
            adapters={},
            converters={},
        )
        standard.register_adapter = lambda kind, adapter: standard.adapters.update(
            {(kind, standard.PrepareProtocol): adapter}
        )
