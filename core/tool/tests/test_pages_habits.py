"""What applications do with plain SQLite to run only once, and to make their own backups."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import sites
from machines import eventually
from sites import RemoteError, Site
from skips import skip_without

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals")
only_linux = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")

ROWS = "SELECT v FROM t"
CREATE = "CREATE TABLE t(v); INSERT INTO t VALUES (1)"
INSERT = "PRAGMA busy_timeout = 20; INSERT INTO t VALUES (2)"
EXCLUSIVE = "PRAGMA locking_mode = EXCLUSIVE"


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    yield from sites.standalone(tmp_path)


def run_child(site: Site, script: str, then: str, wrapper: str = "") -> None:
    """Run SQL and then Python code in a new process of the application."""
    code = "import os, shutil, sqlite3; db = sqlite3.connect('data/app.db')\n"
    code += f"db.executescript({script!r}); {then}"
    command = [*wrapper.split(), sys.executable, "-c", code]
    assert site.run(f"import subprocess; subprocess.call({command})") == 0, site.errors()


def require(wrapper: str) -> None:
    if subprocess.run(f"{wrapper} true", shell=True, check=False).returncode:
        skip_without(f"the right to run {wrapper}")


@pytest.mark.parametrize("mode", ["DELETE", "WAL"])
def test_exclusive_locking_mode_stops_other_writers(site: Site, mode: str) -> None:
    def assert_locked() -> None:
        for script in (INSERT, f"{EXCLUSIVE}; {INSERT}"):
            with pytest.raises(RemoteError, match="database is locked"):
                site.sql(script)

    site.start().run("db = connect()")
    site.run(f"db.executescript('{EXCLUSIVE}; PRAGMA journal_mode = {mode}; {CREATE}')")
    assert_locked()
    site.sql(CREATE, "other.db")
    site.run("db.execute('UPDATE t SET v = 3')")
    assert site.sql(ROWS) == [[3]]

    site.run(f"db.executescript('PRAGMA locking_mode = NORMAL; {ROWS}')")
    site.sql(INSERT)
    site.run(f"db.executescript('{EXCLUSIVE}; {ROWS}')")
    assert_locked()
    site.run("db.close()")
    run_child(site, f"{EXCLUSIVE}; {INSERT}", "os._exit(0)")
    site.sql(INSERT)
    assert site.sql(ROWS) == [[3], [2], [2], [2]]


def test_a_copy_under_the_write_lock_is_complete_as_the_guide_says(site: Site) -> None:
    site.start().run(f"db = connect(); db.executescript({CREATE!r})")
    run_child(site, "BEGIN IMMEDIATE", "shutil.copy('data/app.db', 'first.db')")
    assert site.plain(ROWS, "../first.db") == [[1]]
    site.run(f"db.executescript('{INSERT}; PRAGMA wal_checkpoint(TRUNCATE); BEGIN IMMEDIATE')")
    site.run("shutil.copy('data/app.db', 'second.db')")
    assert site.plain(ROWS, "../second.db") == [[1], [2]]


@only_linux
@pytest.mark.parametrize("wrapper", ["", "unshare --net"])
def test_the_application_can_copy_its_folder(site: Site, wrapper: str) -> None:
    require(wrapper)
    site.start().status()
    run_child(site, CREATE, "shutil.copytree('data', 'copy')", wrapper)
    assert site.plain(ROWS, "../copy/app.db") == [[1]]
    site.kill()
    shutil.copytree(site.data, site.folder / "after a crash")


@only_linux
def test_only_the_owner_may_use_the_sockets(site: Site) -> None:
    site.start()
    for name in ("quorumlite.sock-address", "quorumlite.vfs-address"):
        socket = Path((site.node / name).read_text().split()[0])
        assert socket.is_socket()
        assert socket.stat().st_mode & 0o777 == 0o600
        assert (site.node / name).stat().st_mode & 0o777 == 0o600


@only_linux
def test_a_sandbox_gets_a_socket_file_for_a_moment(site: Site) -> None:
    sandbox = "unshare --map-root-user --net --pid --fork --mount-proc"
    require(sandbox)
    run_child(site.start(), CREATE, "db.close()", sandbox)
    assert site.sql(ROWS) == [[1]]
    eventually(lambda: not any(path.is_socket() for path in site.node.iterdir()))
