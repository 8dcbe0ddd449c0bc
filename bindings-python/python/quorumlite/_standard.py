"""The exception classes of ``sqlite3``, or substitutes if Python was built without it."""

from types import SimpleNamespace
from typing import TYPE_CHECKING

__all__ = ["standard"]

_KINDS = "Interface Database Data Operational Integrity Internal Programming NotSupported"

if TYPE_CHECKING:
    import sqlite3 as standard
else:
    try:
        # The extension module imports faster than the package, which applications may also replace.
        import _sqlite3 as standard
    except ImportError:
        _names = [f"{kind}Error" for kind in ("", *_KINDS.split())]
        standard = SimpleNamespace(**{name: type(name, (Exception,), {}) for name in _names})
