"""Loads the VFS into the sqlite3 module of each Python process under `quorumlite run`."""

import os
import sys


def _restore_variables():
    """Set the variables that a parent process has dropped from the environment."""
    with open(os.path.join(os.path.dirname(__file__), "variables"), "rb") as file:
        for entry in file.read().split(b"\0")[:-1]:
            name, _, value = os.fsdecode(entry).partition("=")
            os.environ.setdefault(name, value)


def _run_shadowed():
    """Run the sitecustomize module that this one hides, if there is one."""
    here = os.path.dirname(__file__)
    sys.path[:] = [folder for folder in sys.path if folder != here]
    this = sys.modules.pop(__name__)
    try:
        __import__(__name__)
    except ImportError as error:
        if error.name != __name__:
            raise
    finally:
        sys.modules.setdefault(__name__, this)


def _load_vfs():
    """Make the VFS in the package's native library the default of this interpreter's SQLite."""
    import _sqlite3
    from importlib import machinery, util

    package = util.find_spec("quorumlite")
    folders = package and package.submodule_search_locations
    folders = [*(folders or []), os.environ.get("QUORUMLITE_PYTHON_PACKAGE", os.devnull)]
    library = machinery.PathFinder.find_spec("_quorumlite", folders)
    if not library:
        raise ImportError("No module named 'quorumlite'")
    connection = _sqlite3.connect(":memory:")
    try:
        connection.enable_load_extension(True)
        connection.load_extension(library.origin)
    except AttributeError:
        # This interpreter was built without extensions, but its SQLite may be a shared library.
        import ctypes

        register = ctypes.CDLL(library.origin).quorumlite_register_in
        if register(os.fsencode(getattr(_sqlite3, "__file__", ""))):
            raise RuntimeError("%s cannot load SQLite extensions" % sys.executable) from None
    finally:
        connection.close()


def _replicate():
    try:
        _load_vfs()
    except ImportError as error:
        # This may be a helper that uses no database.
        sys.stderr.write(
            "quorumlite: warning: sqlite3 is not replicated in %s (%s): install the package "
            "quorumlite there\n" % (sys.executable, error)
        )
    except Exception as error:
        # Python would report an exception and then run the application on the plain file.
        sys.stderr.write("quorumlite: error: %s\n" % error)
        sys.stderr.flush()
        os._exit(1)


try:
    _restore_variables()
    _run_shadowed()
finally:
    if os.environ.get("QUORUMLITE_VFS"):
        _replicate()
