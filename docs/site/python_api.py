"""Generates the Python API reference with pdoc: python_api.py OUTPUT_FOLDER.

pdoc imports the package. The native module's type stub stands in for it, so nothing is compiled.
"""

import sys
import types
import warnings
from importlib import import_module
from pathlib import Path

import pdoc

SOURCES = Path(__file__).resolve().parents[2] / "bindings-python/python"


def import_with_stub():
    native = types.ModuleType("quorumlite._quorumlite")
    native.__version__ = native.sqlite_version = "0.0.0"
    native.Row = object  # The stub uses this name before it defines it.
    stub = (SOURCES / "quorumlite/_quorumlite.pyi").read_text("utf-8")
    # Its relative imports would be circular, and only internal annotations use them.
    stub = stub.replace("\nfrom .", "\n# from .")
    exec(f"from __future__ import annotations\n{stub}", vars(native))
    sys.modules[native.__name__] = native
    sys.path.insert(0, str(SOURCES))
    return [import_module("quorumlite"), import_module("quorumlite.aio")]


def show_inherited_members(cls):
    """pdoc hides what a class inherits from a private module."""
    for base in cls.__mro__[1:]:
        if base.__module__.startswith(("quorumlite._sync", "quorumlite._async")):
            for name, member in vars(base).items():
                if not name.startswith("_") and name not in vars(cls):
                    setattr(cls, name, member)


if __name__ == "__main__":
    for module in import_with_stub():
        # docs/reference/python.md covers the API that follows aiosqlite's.
        names = [name for name in module.__all__ if name in vars(module) and name != "__version__"]
        module.__all__ = sorted(names, key=lambda name: (name != "open", "Node" not in name))
        for name in names:
            if isinstance(value := getattr(module, name), type):
                show_inherited_members(value)
    # pdoc reads the docstrings of attributes from the file of the module that a class names.
    sys.modules["quorumlite"].Error.__module__ = "quorumlite._errors"
    # pdoc shows an annotation as written if only a type checker can resolve it.
    warnings.filterwarnings("ignore", ".*type annotation")
    pdoc.render.configure(docformat="google", show_source=False)
    pdoc.pdoc("quorumlite", output_directory=Path(sys.argv[1]))
