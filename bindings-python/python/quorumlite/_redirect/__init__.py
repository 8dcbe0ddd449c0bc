"""``install``: redirects ``sqlite3`` to Quorumlite for the files that the user names."""

from __future__ import annotations

import atexit
import os
import sys

from .. import _quorumlite
from .._types import Path
from . import files


def install(*paths: Path) -> None:
    """Make ``sqlite3`` use Quorumlite for these files and those in ``QUORUMLITE_DATABASES``.

    Call it before importing the libraries that use ``sqlite3``. It also applies to Python and
    Node.js processes that start later, and other files stay plain SQLite. The data of ``PATH`` is
    kept in ``PATH.quorumlite``; an existing file is imported once and left unchanged.

    Options come from the ``QUORUMLITE_*`` variables. With ``QUORUMLITE_LISTEN``, this call waits
    until the node has entered its cluster. See ``docs/existing-applications.md``.

    Raises:
        ConfigError: No file is named, or a path or variable is invalid.
        Error: A cluster member cannot start, as for ``open``.
    """
    os.environ.update(_quorumlite.redirect_install([os.fspath(path) for path in paths]))
    export_package()
    atexit.register(_finish, os.getpid())
    files.add(os.environ["QUORUMLITE_DATABASES"].split(os.pathsep))
    from . import patch

    patch.apply()
    # The helpers of multiprocessing outlive the application, and must not take over its node.
    if not any(word.startswith("from multiprocessing.") for word in sys.orig_argv):
        files.start_members()


def export_package() -> None:
    """Let child processes whose interpreter lacks this package use this copy."""
    os.environ["QUORUMLITE_PYTHON_PACKAGE"] = os.path.dirname(os.path.dirname(__file__))


def _finish(pid: int) -> None:
    if pid == os.getpid():
        _quorumlite.redirect_finish()
