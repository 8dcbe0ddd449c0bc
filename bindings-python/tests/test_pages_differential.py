"""Generated programs give the same results on the VFS as on plain SQLite.

QUORUMLITE_DIFFERENTIAL_SEEDS=1000 runs more of them, and 57:58 only that of seed 57.

These differences are intended, and differential.py marks where it allows them:

1. Readers and a writer never block each other, in any journal mode or locking mode.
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

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest
from conftest import HANG
from machines import TOOL

pytestmark = [
    pytest.mark.skipif(sys.version_info < (3, 11), reason="needs blobs and extended error codes"),
    pytest.mark.skipif(os.name == "nt", reason="compares with the VFS named unix"),
]


@pytest.mark.parametrize("driver", ["sqlite3", "apsw"])
def test_programs_agree_with_plain_sqlite(driver: str, tmp_path: Path) -> None:
    """`sqlite3` has the interpreter's SQLite, and APSW has the newest."""
    first, _, end = os.environ.get("QUORUMLITE_DIFFERENTIAL_SEEDS", "3").rpartition(":")
    count = int(end) - int(first or 0)
    (tmp_path / "replicated").mkdir()
    script = Path(__file__).with_name("differential.py")
    command = [sys.executable, script, driver, first or "0", str(count)]
    done = subprocess.run(
        [*TOOL, "run", "--database", "replicated/", "--", *command],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=HANG * (10 + count),
        check=False,
    )
    assert done.stdout == f"{count} programs agree\n", done.stdout + done.stderr
    assert done.returncode == 0, done.stderr
