"""The replicas have the modes of a database and its folders, and under root their owners."""

import os
import shutil
import signal
import sqlite3
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import sites
from machines import eventually
from sites import Site
from skips import require_root

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="Windows has no modes")

CREATE = "CREATE TABLE t(v); INSERT INTO t VALUES (1)"


@pytest.fixture
def members(tmp_path: Path) -> Iterator[list[Site]]:
    yield from sites.cluster(tmp_path)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    yield from sites.standalone(tmp_path)


def mode(path: Path) -> int | None:
    return path.stat().st_mode & 0o7777 if path.exists() else None


def until_modes(site: Site, expected: dict[str, int]) -> None:
    eventually(lambda: {name: mode(site.data / name) for name in expected} == expected)


def test_modes_follow_an_adoption_a_creation_a_change_and_a_repair(members: list[Site]) -> None:
    first, second, third = members
    (first.data / "old").mkdir()
    db = sqlite3.connect(first.data / "old/app.db")
    db.executescript(CREATE)
    db.close()
    (first.data / "old").chmod(0o751)
    (first.data / "old/app.db").chmod(0o2664)
    sites.start(members)
    # They are there before the application starts.
    assert (mode(second.data / "old"), mode(second.data / "old/app.db")) == (0o751, 0o664)

    second.run("os.umask(0o022); os.makedirs('data/a/b')")
    second.sql(CREATE, "a/b/new.db")
    until_modes(third, {"a": 0o755, "a/b": 0o755, "a/b/new.db": 0o644, "a/b/new.db-wal": 0o644})

    for wanted in (0o640, 0o644, 0o660):
        third.run(f"os.chmod('data/a/b/new.db', {wanted}); os.chmod('data/a', 0o750)")
        for member in members:
            until_modes(member, {"a": 0o750, "a/b/new.db": wanted})

    # The node replaces a file that is not the cluster's.
    (first.folder / "other").write_bytes(b"not a database")
    (first.folder / "other").chmod(0o666)
    (first.folder / "other").replace(first.data / "a/b/new.db")
    first.until_plain("SELECT v FROM t", [[1]], "a/b/new.db")
    for member in members:
        until_modes(member, {"a/b/new.db": 0o660})


def test_a_change_on_a_standby_is_undone(members: list[Site]) -> None:
    for member in members:
        member.flags[-1] = "one"
        member.spawn()
    active = eventually(lambda: next((it for it in members if "active:" in it.errors()), None))
    standby = next(member for member in members if member is not active)
    active.wait().run("os.umask(0o027)")
    active.sql(CREATE)
    until_modes(standby, {"app.db": 0o640})
    (standby.data / "app.db").chmod(0o666)
    until_modes(standby, {"app.db": 0o640})
    assert mode(active.data / "app.db") == 0o640


def test_a_machine_that_returns_does_not_undo_a_change(members: list[Site]) -> None:
    first, _, third = sites.start(members)
    first.run("os.umask(0o022)")
    first.sql(CREATE)
    until_modes(third, {"app.db": 0o644})
    third.stop()
    first.run("os.chmod('data/app.db', 0o600)")
    until_modes(members[1], {"app.db": 0o600})
    third.start()
    assert [mode(member.data / "app.db") for member in members] == [0o600] * 3


def test_a_change_while_it_is_stopped_stays_and_a_restore_brings_it_back(site: Site) -> None:
    site.start().run("os.umask(0o022); os.mkdir('data/a')")
    site.sql(CREATE, "a/new.db")
    site.run("os.rename('data/a/new.db', 'data/a/app.db')")
    site.sql("SELECT * FROM t", "a/app.db")
    site.stop()
    (site.data / "a/app.db").chmod(0o640)
    store = site.folder / "store"
    site.variables["QUORUMLITE_BACKUPS"] = str(store)
    site.start().sql("INSERT INTO t VALUES (2)", "a/app.db")
    eventually(lambda: (now := site.status())["backup_index"] >= now["applied_index"])
    site.stop()
    assert mode(site.data / "a/app.db") == 0o640

    shutil.rmtree(site.data)
    site.tool("restore", store, site.node)
    site.start()
    assert (mode(site.data / "a"), mode(site.data / "a/app.db")) == (0o755, 0o640)


def test_a_database_of_version_0_3_gets_its_mode_to_the_replicas(members: list[Site]) -> None:
    first, second, _ = members
    fixture = Path(__file__).parents[3] / "core/tests/fixtures/0.3.0/app"
    shutil.copytree(fixture, first.data, dirs_exist_ok=True)
    (first.data / "notes.db").chmod(0o640)
    for member in (first, second):
        del member.variables["QUORUMLITE_PEERS"]
    second.variables["QUORUMLITE_JOIN"] = first.variables["QUORUMLITE_LISTEN"]
    first.start()
    second.start()
    until_modes(second, {"notes.db": 0o640})
    assert mode(first.data / "notes.db") == 0o640


@pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")
def test_the_folders_that_files_creates_get_the_original_modes(members: list[Site]) -> None:
    first, second, third = sites.start(members)
    modes = {"var": 0o710, "var/shared": 0o2775, "var/shared/uploads": 0o750}
    for name, wanted in modes.items():
        (first.folder / name).mkdir()
        (first.folder / name).chmod(wanted)
    (first.folder / "var/shared/uploads/file").write_text("text")
    # That folder was there before, and may have other uses.
    (third.folder / "var").mkdir()
    (third.folder / "var").chmod(0o755)
    for member in members:
        member.stop()
        member.flags[-1] = "one"
        member.flags += ["--files", "var/shared/uploads"]
    # A machine remembers what it has created, even if it is stopped before it has the files.
    second.spawn()
    third.spawn()
    eventually((second.folder / "var/shared/uploads").exists)
    second.stop()
    second.spawn()
    first.start()

    def found(site: Site) -> dict[str, int | None]:
        return {name: mode(site.folder / name) for name in modes}

    eventually(lambda: found(second) == modes)
    eventually(lambda: found(third) == modes | {"var": 0o755})
    assert found(first) == modes


def test_owners_reach_a_new_member_through_a_snapshot(members: list[Site]) -> None:
    require_root()
    first, second, third = members
    for member in members:
        member.variables["QUORUMLITE_MAX_LOG_BYTES"] = str(1 << 20)
    # That folder has another use, so it keeps its owner.
    (second.data / "notes.txt").touch()
    sites.start(members)
    third.stop()
    shutil.rmtree(third.data)
    third.data.mkdir()
    first.sql(CREATE)
    first.run("shutil.chown('data/app.db', 'daemon', 'daemon'); os.chown('data', 54321, 54322)")
    eventually(lambda: (second.data / "app.db").exists())
    eventually(lambda: (second.data / "app.db").owner() == "daemon")
    changed = first.status()["applied_index"]

    def is_purged() -> bool:
        first.sql("UPDATE t SET v = randomblob(500000)")
        return all(it.status()["purged_index"] > changed for it in (first, second))

    eventually(is_purged)
    third.start()
    assert ((third.data / "app.db").owner(), (third.data / "app.db").group()) == ("daemon",) * 2
    assert (third.data.stat().st_uid, third.data.stat().st_gid) == (54321, 54322)
    assert second.data.stat().st_uid == os.geteuid()


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="needs leases")
def test_a_disk_that_stalls_once_does_not_delay_later_changes(members: list[Site]) -> None:
    """The pause after a comparison depends on how long comparisons take."""
    import fcntl  # Windows lacks it.

    first, _, third = sites.start(members)
    first.sql(CREATE)
    first.run("os.chmod('data/app.db', 0o644)")
    until_modes(third, {"app.db": 0o644})
    record = third.node / "quorumlite.permissions"
    eventually(lambda: record.exists() and " 644" in record.read_text())
    # The node cannot open the file for its next record while this has a lease on it.
    handler = signal.signal(signal.SIGIO, signal.SIG_IGN)
    lease = os.open(f"{record}.new", os.O_RDONLY | os.O_CREAT)
    try:
        fcntl.fcntl(lease, fcntl.F_SETLEASE, fcntl.F_RDLCK)
        first.run("os.chmod('data/app.db', 0o640)")
        until_modes(third, {"app.db": 0o640})
        time.sleep(2)
    finally:
        os.close(lease)
        signal.signal(signal.SIGIO, handler)
    began = time.monotonic()
    first.run("os.chmod('data/app.db', 0o660)")
    until_modes(third, {"app.db": 0o660})
    assert time.monotonic() - began < 40
