"""`run --files`: what the application does to its files reaches the next machine."""

import os
import signal
import sys
from datetime import UTC
from pathlib import Path

import pytest
from deployments import Deployment, Member, until_equal
from folders import OPTIONS, describe, fail_over, kept, until_mirrored
from harness import HANG
from machines import eventually
from problems import problem
from skips import require_root

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")

TOOLS = """
import ctypes, mmap, pathlib, time

def put(name, content=b"text"):
    path = pathlib.Path("data", name)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)

def die():
    os.killpg(0, 9)
"""


def start(deployment: Deployment, *flags: str) -> Member:
    deployment.configure(*OPTIONS, *flags)
    deployment.start_with([0]).run(TOOLS)
    return deployment.active


def commit_and_die(deployment: Deployment, code: str) -> Member:
    """Run `code`, commit a row, and kill the machine before any timer could send a file."""
    active = deployment.active
    active.run("db = connect(); insert(db, [])")
    active.send(f"{code}\ninsert(db, [1]); die()")
    assert active.process
    active.process.wait(HANG)
    successor = fail_over(deployment)
    assert successor.read() == [0, 1]
    return successor


def test_a_commit_has_the_files_that_were_written_before_it(deployment: Deployment) -> None:
    active = start(deployment)
    active.run("""
        put("mapped", bytes(4096)); put("linked"); put("source", os.urandom(300_000))
        log = open("data/open.log", "wb", buffering=0); log.write(b"one")
        os.link("data/linked", "data/second name")
    """)
    until_mirrored(deployment)
    successor = commit_and_die(
        deployment,
        """
put("new/deep/er/upload", os.urandom(3_000_000))
log.write(b" two")
with open("data/mapped", "r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
    mapped[:4] = b"mmap"
with open("data/source", "rb") as source, open("data/copy", "wb") as copy:
    # A Python that was built for an old glibc lacks os.copy_file_range.
    size = ctypes.c_size_t(1 << 20)
    libc = ctypes.CDLL(None)
    assert libc.copy_file_range(source.fileno(), None, copy.fileno(), None, size, 0) > 0
put("linked", b"through one name")
put("HEAD.lock"); os.link("data/HEAD.lock", "data/HEAD"); os.unlink("data/HEAD.lock")
nameless = os.open("data", os.O_TMPFILE | os.O_WRONLY, 0o640)
os.link(f"/proc/self/fd/{nameless}", "data/named", src_dir_fd=nameless)
time.sleep(0.2)
os.write(nameless, b"after the link")
""",
    )
    assert describe(successor.data) == describe(active.data)
    assert (successor.data / "second name").read_bytes() == b"through one name"
    assert (successor.data / "named").read_bytes() == b"after the link"
    assert not deployment.lines("warning: /")


def test_a_write_through_another_name_of_a_file_counts(deployment: Deployment) -> None:
    active = start(deployment, "--exclude=*.tmp")
    active.run("""
        names = ["data/unlinked", "data/excluded.tmp"]
        files = [open(name, "wb", buffering=0) for name in names]
        write([])
        os.link(names[0], "data/linked"); os.unlink(names[0]); os.link(names[1], "data/second")
        write([])
        os.rename("data/linked", "data/first")
    """)
    until_equal(lambda: sorted(describe(deployment.standbys[0].data)), ["first", "second"])
    successor = commit_and_die(deployment, "[file.write(b'text') for file in files]")
    assert [(successor.data / name).read_text() for name in ("first", "second")] == ["text"] * 2


def test_the_files_are_in_place_before_the_first_command(deployment: Deployment) -> None:
    start(deployment, "--before", "test ! -e data/app.db || cp data/upload seen")
    successor = commit_and_die(deployment, "put('upload', os.urandom(10_000_000))")
    assert (successor.folder / "seen").read_bytes() == (successor.data / "upload").read_bytes()


def test_a_write_of_the_native_api_has_its_files_too(deployment: Deployment) -> None:
    active = start(deployment)
    active.run("import quorumlite; db = quorumlite.open('data/.quorumlite').database('app.db')")
    active.tool("transfer", active.node, deployment.standbys[0].name)
    active.send("""
        put("upload", os.urandom(20_000_000))
        db.execute("INSERT INTO t VALUES (1, NULL)")
        die()
    """)
    assert active.process
    active.process.wait()
    assert describe(fail_over(deployment).data) == describe(active.data)


def test_standbys_follow_names_modes_times_and_links(deployment: Deployment) -> None:
    active = start(deployment, "--exclude=secret")
    secret = active.folder / "secret"
    secret.write_text("outside")
    steps = [
        "put('empty', b''); put('a/b/c/file'); put(os.fsdecode(b'\\xff')); os.mkdir('data/bare')",
        "os.symlink('a/b', 'data/to a folder'); os.symlink('nowhere', 'data/a/dangling')",
        "os.chmod('data/empty', 0o751); os.utime('data/a/b/c/file', ns=(0, -123456789))",
        "put('x', b'x'); put('y', b'y'); put('big', os.urandom(1_000_000))",
        "os.rename('data/x', 'data/t'); os.rename('data/y', 'data/x')"
        "; os.rename('data/t', 'data/y')",
        "os.rename('data/a/b', 'data/b'); os.rename('data/a', 'data/b/c/a')",
        "os.truncate('data/big', 70_000)",
        "os.truncate('data/big', 200_000)",
        "os.unlink('data/x'); put('x/now a folder'); os.rmdir('data/bare'); put('bare')",
        "os.chmod('data/x', 0o2555)",
        "os.rename('data/b', 'moved out'); os.chmod('data/x', 0o755); shutil.rmtree('data/x')",
        "os.rename('moved out', 'data/moved in')",
    ]
    for step in steps:
        active.run(step)
        until_mirrored(deployment)
    active.run(f"os.symlink({str(secret)!r}, 'data/out'); write([1])")
    assert describe(fail_over(deployment).data) == describe(active.data)
    assert not deployment.lines("warning: /")
    assert secret.read_text() == "outside"


def test_setuid_is_dropped_and_pipes_are_skipped(deployment: Deployment) -> None:
    start(deployment).run("put('tool'); os.chmod('data/tool', 0o6755); os.mkfifo('data/pipe')")
    deployment.active.write([1])
    successor = fail_over(deployment)
    assert (successor.data / "tool").stat().st_mode & 0o7777 == 0o755
    assert not (successor.data / "pipe").exists()


def test_root_keeps_the_owner(deployment: Deployment) -> None:
    require_root()
    start(deployment).run("put('a/file'); shutil.chown('data/a', 'daemon', 'bin')")
    deployment.active.run("os.chown('data/a/file', 54321, 54321); write([1])")
    successor = fail_over(deployment)
    assert ((successor.data / "a").owner(), (successor.data / "a").group()) == ("daemon", "bin")
    assert (successor.data / "a/file").stat().st_uid == 54321


def test_a_renamed_folder_is_neither_sent_nor_written_again(deployment: Deployment) -> None:
    active = start(deployment)
    active.run("put('old/inner/video', os.urandom(5_000_000))")
    until_mirrored(deployment)
    standby = deployment.standbys[0]
    inode = (standby.data / "old/inner/video").stat().st_ino
    before = active.status()["last_log_index"]
    # Holding it open keeps a new file from getting the same inode.
    with open(standby.data / "old/inner/video", "rb"):
        active.run("os.rename('data/old', 'data/new')")
        until_mirrored(deployment)
        assert (standby.data / "new/inner/video").stat().st_ino == inode
    assert active.status()["last_log_index"] - before <= 2


def test_no_change_is_lost_when_the_kernel_drops_events(deployment: Deployment) -> None:
    active = start(deployment)
    active.run("put('a', b'old'); put('b'); put('last', b'old'); put('gone'); write([])")
    until_mirrored(deployment)
    limit = int(Path("/proc/sys/fs/inotify/max_queued_events").read_text())
    assert active.process
    os.kill(active.process.pid, signal.SIGSTOP)
    try:
        for number in range(limit + 1):
            os.utime(active.data / "ab"[number % 2])
        (active.data / "last").write_bytes(b"new")
        (active.data / "gone").unlink()
        (active.data / "folder").mkdir()
    finally:
        os.kill(active.process.pid, signal.SIGCONT)
    deployment.find_active().write([1])
    successor = fail_over(deployment)
    assert (successor.data / "last").read_bytes() == b"new"
    assert describe(successor.data).keys() == {"a", "b", "last", "folder"}


def test_a_busy_writer_does_not_keep_a_commit_waiting(deployment: Deployment) -> None:
    active = start(deployment)
    active.run("""
        def churn():
            with open("data/log", "ab", buffering=0) as log:
                while is_busy:
                    log.write(b"line\\n")
                    put("tmp"); os.rename("data/tmp", "data/state")
                    put("lock"); os.unlink("data/lock")

        is_busy = True
        writer = threading.Thread(target=churn); writer.start()
        for number in range(1, 20):
            write([number])
        is_busy = False; writer.join()
    """)
    until_mirrored(deployment)


def test_an_excluded_file_stays_on_its_machine(deployment: Deployment) -> None:
    active = start(deployment, "--max-file-bytes=1000", "--exclude=*.tmp", "--exclude=data/cache")
    active.run("put('a/x.tmp', bytes(1001)); put('cache/page'); put('a/cache/kept'); write([1])")
    standby = deployment.standbys[0]
    until_equal(lambda: sorted(describe(standby.data)), ["a", "a/cache", "a/cache/kept"])

    # The application finds them again when it returns to this machine.
    deployment.move_to(standby)
    deployment.move_to(active)
    assert {"a/x.tmp", "cache/page"} <= describe(active.data).keys()
    assert problem(active.status(), "FILES_ATTENTION") is None


def test_the_limit_for_databases_does_not_apply_to_files(single: Member) -> None:
    single.flags = list(OPTIONS)
    single.variables["QUORUMLITE_MAX_DATABASE_BYTES"] = "1000000"
    single.start().run(f"{TOOLS}\nput('video', os.urandom(2_000_000)); write([1])")
    assert problem(single.status(), "LOW_SPACE") is None


def test_a_renamed_database_is_not_sent_as_a_file(single: Member) -> None:
    single.flags = list(OPTIONS)
    single.start().run("os.mkdir('data/users'); write([1], 'users/ann.db', 5_000_000); write([1])")
    single.run("os.rename('data/users', 'data/people'); write([2])")
    single.stop()
    assert max(path.stat().st_size for path in single.node.glob("databases/*.db*")) < 2_000_000


def test_a_large_file_that_keeps_changing_is_named_as_costly(single: Member) -> None:
    single.flags = list(OPTIONS)
    single.start().run(f"{TOOLS}\nput('big.log', bytes(5 << 20))")
    for number in range(11):
        single.run(f"print(file=open('data/big.log', 'a'), flush=True); write([{number}])")
    assert "big.log delays commits" in problem(single.status(), "FILES_ATTENTION")


def test_a_database_is_a_file_only_until_it_is_adopted(deployment: Deployment) -> None:
    active = start(deployment)
    active.run("write([1], '../built.db'); shutil.copy('built.db', 'data/upload.db')")
    active.run("os.mkdir('data/users'); write([2], 'users/ann.db')")
    deployment.until_files([2], "users/ann.db")
    successor = fail_over(deployment)
    assert successor.databases() == {"app.db", "users/ann.db"}
    assert successor.read("upload.db", "ro") == [1]

    successor.write([3], "upload.db")
    deployment.until_files([1, 3], "upload.db")
    successor.run("os.rename('data/users', 'data/people'); write([4], 'people/ann.db')")
    successor.run("os.unlink('data/upload.db')")
    deployment.until_files([2, 4], "people/ann.db")
    deployment.until_files("missing", "upload.db")
    last = deployment.move_to(deployment.standbys[0])
    assert sorted(path.name for path in last.data.glob("[!.]*")) == [
        *("app.db", "app.db-shm", "app.db-wal", "people"),
    ]
    assert not last.lines("set aside") + successor.lines("set aside")
    assert kept(last) == {}


def test_a_restore_by_time_has_the_files_of_its_rows(single: Member, tmp_path: Path) -> None:
    from datetime import datetime

    single.flags = list(OPTIONS)
    single.variables["QUORUMLITE_BACKUPS"] = str(tmp_path / "backups")
    single.start().run(f"{TOOLS}\nput('first'); put('changed', b'old'); write([1])")
    expected = describe(single.data)
    eventually(lambda: single.status()["backup_lag_us"] == 0)
    moment = datetime.now(UTC).isoformat()
    single.run("os.unlink('data/first'); put('changed', b'new'); put('second'); write([2])")
    eventually(lambda: single.status()["backup_lag_us"] == 0)
    single.stop()

    del single.variables["QUORUMLITE_BACKUPS"]
    single.node.rename(tmp_path / "lost")
    single.tool("restore", tmp_path / "backups", single.node, "--to-time", moment)
    # The database that is still there has a later commit than the restored one.
    single.spawn()
    single.until_line("waits until you choose")
    single.tool("reject", single.node)
    assert single.wait().read() == [1]
    assert describe(single.data) == expected
    assert kept(single) == {"changed": b"new", "second": b"text"}
