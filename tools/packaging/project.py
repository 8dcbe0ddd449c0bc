"""Shared paths, the project version and subprocess helpers."""

import functools
import os
import re
import subprocess
import sys
import time
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
# Intermediate build files.
WORK = TARGET / "packaging"
LICENSES = [ROOT / "LICENSE-MIT", ROOT / "LICENSE-APACHE"]
# Nobody can have this name (RFC 2606). The poms have it too.
PLACEHOLDER_URL = "https://quorumlite.example"


class PackagingError(Exception):
    """A build step or check failed. The message says what to do."""


def version(root=ROOT):
    """The version of all packages: that of the workspace in Cargo.toml."""
    manifest = (root / "Cargo.toml").read_text()
    return re.search(r'^\[workspace\.package\]\nversion = "(.+)"$', manifest, re.M)[1]


def tag():
    return f"v{version()}"


def url():
    """The project's repository on GitHub, such as https://github.com/OWNER/quorumlite."""
    return os.environ.get("QUORUMLITE_URL") or PLACEHOLDER_URL


def run(*command, cwd=ROOT, env=None, capture=False):
    """Runs a command, with `env` added to the environment. With `capture`, gives its output."""
    words = [str(word) for word in command]
    added = {name: str(value) for name, value in (env or {}).items()}
    try:
        done = subprocess.run(
            words,
            cwd=cwd,
            env=os.environ | added,
            stdout=subprocess.PIPE if capture else None,
            text=True,
            check=False,
        )
    except FileNotFoundError as e:
        raise PackagingError(f"{words[0]} is missing: docs/releasing.md says what is needed") from e
    if done.returncode != 0:
        raise PackagingError(
            f"{' '.join(words)} ended with status {done.returncode}\n{done.stdout or ''}"
        )
    return done.stdout


@functools.cache
def epoch():
    """The timestamp of all packaged files: the Unix time of the last commit."""
    said = os.environ.get("SOURCE_DATE_EPOCH")
    return int(said or run("git", "log", "-1", "--format=%ct", capture=True))


def write_zip(path, files, compression=zipfile.ZIP_DEFLATED):
    """Writes a reproducible archive. `files` maps names to their content."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with zipfile.ZipFile(path, "w") as archive:
        for name, content in sorted(files.items()):
            entry = zipfile.ZipInfo(name, time.gmtime(epoch())[:6])
            entry.external_attr = 0o100644 << 16
            archive.writestr(entry, content, compression)
    return path


def wait_until(holds, what, seconds=3600):
    """Calls `holds` at growing intervals until it returns true."""
    deadline, pause = time.monotonic() + seconds, 0.1
    while not holds():
        if time.monotonic() > deadline:
            raise PackagingError(f"waited {seconds} s for {what}")
        time.sleep(pause)
        pause = min(1.5 * pause, 30)


def say(text):
    print(f"== {text}", flush=True)


def main(function):
    """Runs a script's `function`. A failure ends it with its message and no traceback."""
    try:
        function()
    except PackagingError as failure:
        sys.exit(f"FAILED: {failure}")
