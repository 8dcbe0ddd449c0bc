"""Prepares the Python package for the tests and the demo.

dev_wheel.py requirements        prints the requirements of the extra `dev`
dev_wheel.py pack LIBRARY OUT    replaces the folder OUT with a wheel that contains LIBRARY

The wheel also gets the SQLite extension, which cargo must have built beside LIBRARY.

Maturin only writes the metadata. Its own build selects one package, so cargo would resolve other
features than for the workspace and compile the core a second time.
"""

import shutil
import sys
import tempfile
import tomllib
from pathlib import Path

import project
from project import ROOT, run

PACKAGE = ROOT / "bindings-python"
BIN = Path(sys.executable).parent


def pack(library, out):
    with tempfile.TemporaryDirectory() as temporary:
        tree = Path(temporary, "tree")
        ignore = shutil.ignore_patterns("__pycache__", "*.so")
        shutil.copytree(PACKAGE / "python", tree, ignore=ignore)
        shutil.copy(library, tree / "quorumlite/_quorumlite.abi3.so")
        (tree / "quorumlite/extension").mkdir(exist_ok=True)
        extension = library.with_stem("libquorumlite")
        shutil.copy(extension, tree / f"quorumlite/extension/quorumlite{library.suffix}")
        options = ["--metadata-directory", tree, "--interpreter", sys.executable]
        run(BIN / "maturin", "pep517", "write-dist-info", *options, cwd=PACKAGE, capture=True)
        shutil.rmtree(out, ignore_errors=True)
        out.mkdir(parents=True)
        run(BIN / "wheel", "pack", "--dest-dir", out, tree)


def main():
    match sys.argv[1:]:
        case ["requirements"]:
            manifest = tomllib.loads((PACKAGE / "pyproject.toml").read_text())
            print(*manifest["project"]["optional-dependencies"]["dev"], sep="\n")
        case ["pack", library, out]:
            pack(Path(library), Path(out).resolve())
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    project.main(main)
