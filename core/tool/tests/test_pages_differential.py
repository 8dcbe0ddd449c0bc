"""Generated programs give the same results on the VFS as on plain SQLite.

QUORUMLITE_DIFFERENTIAL_SEEDS=1000 runs more of them, and 57:58 only that of seed 57.
QUORUMLITE_VALGRIND=1, which `make vfs-memory-test` sets, runs them under Valgrind's memory checker.

These differences are intended, and differential.py marks where it allows them:

1. Readers and a writer never block each other, in any journal mode. A connection in exclusive
   locking mode blocks only other writers.
2. A connection may leave WAL mode while others are open. They stay in it.
3. A transaction with a stale snapshot may write if no page that it has read has changed.
4. After a change of the page size, other connections fail until they are opened again.
5. `data_version` ignores a commit that changes nothing. It may change after the connection's own
   rollback or change of journal mode.
6. The file is always in WAL mode, so copy it only after a checkpoint or after the last close.
7. `wal_checkpoint` does not count the frames of the real WAL.

Programs do not use what the VFS refuses or ignores: `nolock`, `mmap_size`, and an exclusive locking
mode that a plain main database passes on to a replicated one.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from harness import HANG
from machines import TOOL

pytestmark = pytest.mark.skipif(os.name == "nt", reason="compares with the VFS named unix")

# The programs also open the live files without the VFS. `run` would stop an application that it
# catches doing so, but not a child of its command.
AS_HELPER = ["sh", "-c", '"$@"; exit $?', "sh"]

USES_VALGRIND = os.environ.get("QUORUMLITE_VALGRIND") == "1"
# The VFS runs in the application's process, so that is the one to check.
VALGRIND = [
    # Valgrind misreads Python's own allocator. This choice affects neither SQLite nor the VFS.
    *["env", "PYTHONMALLOC=malloc_debug", "valgrind"],
    *["--error-exitcode=9", "--fair-sched=yes", "--num-callers=30"],
    f"--suppressions={Path(__file__).with_name('valgrind.supp')}",
    *["--leak-check=full", "--show-leak-kinds=definite", "--errors-for-leak-kinds=definite"],
]


def run_script(folder: Path, name: str, *arguments: str, timeout: float) -> str:
    """Run a script of this folder with the VFS, and return its output."""
    (folder / "replicated").mkdir()
    checker = VALGRIND if USES_VALGRIND else []
    command = [*AS_HELPER, *checker, sys.executable, Path(__file__).with_name(name), *arguments]
    done = subprocess.run(
        [*TOOL, "run", "--database", "replicated/", "--", *command],
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=timeout * (10 if USES_VALGRIND else 1),
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    if USES_VALGRIND:
        # There is no summary if the interpreter is a wrapper that executes another program.
        assert "ERROR SUMMARY: 0 errors" in done.stderr, done.stderr
    return done.stdout


@pytest.mark.parametrize("driver", ["sqlite3", "apsw"])
def test_programs_agree_with_plain_sqlite(driver: str, tmp_path: Path) -> None:
    """`sqlite3` has the interpreter's SQLite, and APSW has the newest."""
    first, _, end = os.environ.get("QUORUMLITE_DIFFERENTIAL_SEEDS", "15").rpartition(":")
    count = int(end) - int(first or 0)
    arguments = [driver, first or "0", str(count)]
    output = run_script(tmp_path, "differential.py", *arguments, timeout=HANG * (10 + count))
    assert output == f"{count} programs agree\n"


def test_what_plain_sqlite_lacks(tmp_path: Path) -> None:
    """This gives the memory checker the rest of the VFS's unsafe code."""
    assert run_script(tmp_path, "additions.py", timeout=HANG) == "2 rows\n"
