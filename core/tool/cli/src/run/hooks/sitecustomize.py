"""Loads the VFS into each SQLite of a Python process under `quorumlite run`."""

import os
import sys
from importlib.machinery import ExtensionFileLoader

# Only the VFS can open this path.
_PROBE = "/quorumlite-no-folder/quorumlite-vfs-probe"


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


def _register(driver):
    """Make the VFS the default of the SQLite in the native module `driver`."""
    connection = driver.Connection(":memory:")
    if hasattr(connection, "load_extension"):
        connection.enable_load_extension(True)
        connection.load_extension(_EXTENSION)
    else:
        # It was built without extensions, but its SQLite may be a shared library, as Apple's is.
        import ctypes

        register = ctypes.CDLL(_EXTENSION).quorumlite_register_in
        if register(os.fsencode(getattr(driver, "__file__", ""))):
            raise RuntimeError(
                "it has no load_extension, and no shared SQLite that accepts the VFS"
            )
    connection.close()


def _verify(driver):
    try:
        driver.Connection(_PROBE).close()
    except Exception as error:
        raise RuntimeError("its SQLite still opens files without the VFS") from error


def _load_vfs(driver):
    """Give `driver` the VFS, or end the process."""
    try:
        _register(driver)
        _verify(driver)
    except Exception as error:
        sys.stderr.write(
            "quorumlite: error: the writes of %s in %s would not be replicated: %s. "
            "Use a build that can load SQLite extensions.\n"
            % (driver.__name__, sys.executable, error)
        )
        sys.stderr.flush()
        os._exit(1)


def _exec_module(loader, module, exec_module=ExtensionFileLoader.exec_module):
    """Recognize APSW, and sqlite3 with its copies such as pysqlite3, when they are imported."""
    exec_module(loader, module)
    names = getattr(module, "__dict__", ())
    if "Connection" in names and (
        "sqlite_version" in names or "sqlite_lib_version" in names
    ):
        _load_vfs(module)


try:
    _restore_variables()
    _EXTENSION = os.environ["QUORUMLITE_EXTENSION"]
    ExtensionFileLoader.exec_module = _exec_module
    if "_sqlite3" in sys.builtin_module_names or "_sqlite3" in sys.modules:
        _load_vfs(__import__("_sqlite3"))
finally:
    _run_shadowed()
