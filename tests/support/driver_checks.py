"""Runs a driver's program under `quorumlite run`, on app.db in the current folder."""

import shutil
import subprocess
import sys
from pathlib import Path

import quorumlite
from harness import HANG
from machines import TOOL
from skips import skip_without

IS_LINUX = sys.platform == "linux"
RUN = [*TOOL, "run", "--database", "app.db", "--"]
# Debian's drivers use the system's SQLite. This tests the hook that a driver with its own needs.
NO_PRELOAD = ["env", "-u", "LD_PRELOAD"] if IS_LINUX else []


def require(*programs: str) -> None:
    for program in programs:
        if not shutil.which(program):
            skip_without(program)


def call(*command: object, status: int = 0) -> str:
    """Return the standard error."""
    program, *arguments = map(str, command)
    # On Windows, that adds the ending of a script such as npm.cmd.
    words = [shutil.which(program) or program, *arguments]
    done = subprocess.run(words, capture_output=True, text=True, timeout=10 * HANG, check=False)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stderr


def count_rows() -> int:
    with quorumlite.open("app.db.quorumlite") as node:
        return len(node.query("SELECT * FROM t"))


def check_replicated(*command: object, rows: int = 1) -> None:
    """Run it on a new database, and then on the existing one."""
    for _ in range(2):
        lines = call(*RUN, *command).splitlines()
        assert [it for it in lines if not it.startswith(("quorumlite:", "Picked up"))] == []
        assert [it for it in lines if "warning" in it or "error" in it] == []
    assert count_rows() == 2 * rows


def check_refused(*command: object, reason: str = "still opens files without the VFS") -> None:
    """The hook must end the program before it has opened the database."""
    errors = call(*command, status=1)
    [line] = (line for line in errors.splitlines() if "would not be replicated" in line)
    assert reason in line
    assert not Path("app.db").exists()


def compile_imitation(name: str, library: Path, *flags: object) -> Path:
    """Make a shared library from a file in the folder `imitations`."""
    source = Path(__file__).with_name("imitations") / f"{name}.c"
    library.parent.mkdir(exist_ok=True)
    call("cc", "-shared", "-fPIC", "-o", library, source, *flags)
    return library.resolve()


def install_from_npm(*packages: str) -> None:
    require("npm")
    Path("package.json").write_text('{"type": "module"}')
    call("npm", "install", "--no-audit", *packages)


def installed(name: str) -> str:
    """The path of a program from `install_from_npm`."""
    path = shutil.which(name, path="node_modules/.bin")
    assert path
    return str(Path(path).absolute())
