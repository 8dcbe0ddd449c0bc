"""The build backend (PEP 517): maturin, and the SQLite extension that `quorumlite run` needs.

Maturin builds only one crate, so this adds the other to the files that maturin has made.
"""

import argparse
import base64
import copy
import gzip
import hashlib
import io
import json
import os
import re
import shutil
import subprocess
import sysconfig
import tarfile
import zipfile
from pathlib import Path

import maturin
from maturin import (  # noqa: F401
    get_requires_for_build_editable,
    get_requires_for_build_sdist,
    get_requires_for_build_wheel,
    prepare_metadata_for_build_editable,
    prepare_metadata_for_build_wheel,
)

CRATE = "core/tool/extension"
CARGO_CONFIG = ".cargo/config.toml"
LIBRARY_SUFFIXES = (".so", ".dylib", ".dll")

os.environ["MATURIN_NO_MISSING_BUILD_BACKEND_WARNING"] = "1"


def _compile_extension(config_settings):
    """Build the extension for maturin's profile and target, and return its path."""
    parser = argparse.ArgumentParser(allow_abbrev=False)
    parser.add_argument("--profile", default="release")
    parser.add_argument("--target")
    chosen, _ = parser.parse_known_args(maturin.get_maturin_pep517_args(config_settings))
    command = ["cargo", "build", "--package=quorumlite-extension"]
    command += [f"--{name}={value}" for name, value in vars(chosen).items() if value]
    command.append("--message-format=json-render-diagnostics")
    env = dict(os.environ)
    if "musl" in (chosen.target or sysconfig.get_config_var("HOST_GNU_TYPE") or ""):
        # Otherwise Rust builds no shared libraries for musl.
        env["RUSTFLAGS"] = f"{env.get('RUSTFLAGS', '')} -Ctarget-feature=-crt-static"
    if not shutil.which("cargo"):
        raise SystemExit("Building Quorumlite from source needs Rust: see https://rustup.rs")
    printed = subprocess.run(command, env=env, stdout=subprocess.PIPE, check=True).stdout
    files = [
        name for line in printed.splitlines() for name in json.loads(line).get("filenames", [])
    ]
    return Path([name for name in files if name.endswith(LIBRARY_SUFFIXES)][-1])


def _place(library):
    """Where `quorumlite/__main__.py` looks for it."""
    return f"quorumlite/extension/quorumlite{Path(library).suffix}"


def add_extension(wheel, library):
    """Rewrite the file `wheel`, with `library` as its extension."""
    with zipfile.ZipFile(wheel) as archive:
        files = [(entry, archive.read(entry)) for entry in archive.infolist()]
    record, listed = next(file for file in files if file[0].filename.endswith("-info/RECORD"))
    files.remove((record, listed))
    content = Path(library).read_bytes()
    entry = zipfile.ZipInfo(_place(library), record.date_time)
    entry.external_attr = 0o100755 << 16
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    line = f"{entry.filename},sha256={digest},{len(content)}\n".encode()
    with zipfile.ZipFile(wheel, "w") as archive:
        for file in [(entry, content), *files, (record, line + listed)]:
            archive.writestr(*file, zipfile.ZIP_DEFLATED, compresslevel=9)


def build_wheel(wheel_directory, config_settings=None, metadata_directory=None):
    """Build a wheel, and return its name."""
    library = _compile_extension(config_settings)
    name = maturin.build_wheel(wheel_directory, config_settings, metadata_directory)
    add_extension(Path(wheel_directory, name), library)
    return name


def build_editable(wheel_directory, config_settings=None, metadata_directory=None):
    """Put both libraries among the Python sources, and return the name of a wheel of links."""
    library = _compile_extension(config_settings)
    place = Path("python", _place(library))
    place.parent.mkdir(exist_ok=True)
    # A process may have the old one loaded.
    place.unlink(missing_ok=True)
    shutil.copy(library, place)
    return maturin.build_editable(wheel_directory, config_settings, metadata_directory)


def build_sdist(sdist_directory, config_settings=None):
    """Build the source distribution, and return its name."""
    name = maturin.build_sdist(sdist_directory, config_settings)
    path, top = Path(sdist_directory, name), name.removesuffix(".tar.gz")
    with tarfile.open(path) as archive:
        files = {it.name: (it, archive.extractfile(it).read()) for it in archive if it.isfile()}
    model, manifest = files[f"{top}/Cargo.toml"]
    # In a source distribution, pyproject.toml is in the root of the workspace.
    root = Path.cwd() if Path(CRATE).exists() else Path.cwd().parent
    sources = [root / CARGO_CONFIG, root / CRATE / "Cargo.toml", *(root / CRATE).rglob("*.rs")]
    added = {source.relative_to(root).as_posix(): source.read_bytes() for source in sources}
    member = f'members = ["{CRATE}", '.encode()
    added["Cargo.toml"] = re.sub(rb"(?m)^members = \[", member, manifest)
    added["backend/quorumlite_build.py"] = Path(__file__).read_bytes()
    files |= {f"{top}/{file}": (copy.copy(model), content) for file, content in added.items()}
    with (
        gzip.GzipFile(path, "wb", mtime=0) as compressed,
        tarfile.open(fileobj=compressed, mode="w") as archive,
    ):
        for file, (entry, content) in sorted(files.items()):
            entry.name, entry.size = file, len(content)
            archive.addfile(entry, io.BytesIO(content))
    return name
