"""`quorumlite run` as root, with an application that drops its privileges."""

import contextlib
import os
import shutil
import socket
import sqlite3
import struct
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import quorumlite
import sites
from deployments import Deployment
from driver_checks import require
from harness import HANG, find_free_port
from machines import HTTP, TOOL, eventually
from sites import RemoteError, Site
from skips import require_root

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux serves other users")

USER = 54321
CREATE = "CREATE TABLE t(v); INSERT INTO t VALUES (1)"
COUNT = "SELECT count(*) FROM t"


@pytest.fixture
def home() -> Iterator[Path]:
    """A folder that other users can enter, unlike those of pytest."""
    require_root()
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        os.chmod(folder, 0o755)
        yield Path(folder)


@pytest.fixture
def site(home: Path) -> Iterator[Site]:
    """Its folder `data` belongs to the application's user, and its cache is private."""
    for site in sites.standalone(home):
        os.chown(site.data, USER, USER)
        (home / "cache").mkdir(0o700)
        yield site


@pytest.fixture
def members(home: Path) -> Iterator[list[Site]]:
    yield from sites.cluster(home)


def become(site: Site, user: int = USER) -> None:
    site.run(f"os.setgroups([]); os.setgid({user}); os.setuid({user})")


def give(path: Path, user: int = USER) -> None:
    os.chown(path, user, user)


def owner(path: Path) -> int | None:
    return path.stat().st_uid if path.exists() else None


def run_once(site: Site, *command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*TOOL, "run", *site.flags, "--", *command],
        cwd=site.folder,
        env=os.environ | site.variables,
        umask=0o077,
        capture_output=True,
        text=True,
        timeout=HANG,
        check=False,
    )


@pytest.mark.parametrize("mode", ["WAL", "DELETE"])
def test_the_user_creates_writes_and_deletes_databases(site: Site, mode: str) -> None:
    become(site.start())
    site.sql(f"PRAGMA journal_mode = {mode}; {CREATE}")
    # This needs a temporary file, and is sent in chunks.
    site.sql("PRAGMA cache_size = 10; INSERT INTO t VALUES (randomblob(6 << 20))")
    assert site.sql(f"PRAGMA page_size = 8192; VACUUM; {COUNT}") == [[2]]
    site.run("os.rename('data/app.db', 'data/new.db')")
    assert site.sql(f"INSERT INTO t VALUES (3); {COUNT}", "new.db") == [[3]]
    assert site.tool("shell", site.node, "--database=new.db", "--mode=list", COUNT) == "3\n"
    site.run("os.remove('data/new.db')")
    eventually(lambda: "new.db" not in site.tool("databases", site.node))
    assert "without Quorumlite" not in site.errors()


def test_a_reader_beside_the_user_is_not_reported_as_a_writer(site: Site) -> None:
    become(site.start())
    site.sql(CREATE)
    for _ in range(5):
        with contextlib.closing(
            sqlite3.connect(f"file:{site.data}/app.db?mode=ro", uri=True)
        ) as db:
            db.execute(COUNT)
        site.sql("INSERT INTO t VALUES (2)")
    site.stop()
    assert "without Quorumlite" not in site.errors()


def test_an_existing_file_is_adopted(site: Site) -> None:
    db = sqlite3.connect(site.data / "app.db")
    db.executescript(CREATE)
    db.close()
    give(site.data / "app.db")
    become(site.start())
    assert site.sql(f"INSERT INTO t VALUES (2); {COUNT}") == [[2]]


def test_root_rolls_no_journal_of_the_user_back(site: Site) -> None:
    source = site.folder / "source.db"
    with contextlib.closing(sqlite3.connect(source)) as db:
        db.executescript("CREATE TABLE t(v); INSERT INTO t VALUES (zeroblob(300000))")
        db.executescript("PRAGMA cache_size = 5; BEGIN; UPDATE t SET v = randomblob(300000)")
        for suffix in ("", "-journal"):
            shutil.copy(f"{source}{suffix}", site.data / f"app.db{suffix}")
    before = (site.data / "app.db").read_bytes()
    site.start()
    eventually(lambda: "read the file once as that user" in site.errors())
    assert (site.data / "app.db").read_bytes() == before


def test_connections_outlive_a_fork_and_a_change_of_the_user(site: Site) -> None:
    site.start().sql(CREATE)
    site.run("db = connect(); db.execute('INSERT INTO t VALUES (2)').fetchall()")
    # An installer does not think of the WAL.
    give(site.data / "app.db")
    site.run(f"""
        if not (child := os.fork()):
            try:
                os.setuid({USER})
                db.execute("INSERT INTO t VALUES (3)")
            finally:
                os._exit(0)
        os.waitpid(child, 0)
    """)
    become(site)
    site.run("db.execute('INSERT INTO t VALUES (4)').fetchall()")
    assert site.sql("INSERT INTO t VALUES (5); SELECT v FROM t") == [[1], [2], [3], [4], [5]]


def test_a_server_may_signal_its_process_group(deployment: Deployment) -> None:
    """Apache does so when it restarts, and when it stops."""
    active = deployment.start()
    active.run("""
        import signal, time
        def stop(*_):
            signal.signal(signal.SIGTERM, signal.SIG_IGN)
            os.killpg(0, signal.SIGTERM)
            # It waits for its workers.
            time.sleep(0.2)
            os._exit(0)
        signal.signal(signal.SIGTERM, stop)
    """)
    deployment.move_to(deployment.standbys[0])
    deployment.move_to(active).write([1])


def test_exclusive_locking_mode(site: Site) -> None:
    become(site.start())
    site.sql(CREATE)
    site.run("db = connect(); db.executescript('PRAGMA locking_mode = EXCLUSIVE; SELECT * FROM t')")
    with pytest.raises(RemoteError, match="database is locked"):
        site.run("connect(timeout=0).execute('INSERT INTO t VALUES (2)')")
    site.run("db.execute('INSERT INTO t VALUES (2)'); db.close()")
    assert site.sql(f"INSERT INTO t VALUES (3); {COUNT}") == [[3]]


def test_a_link_of_the_user_is_followed_only_to_its_own_files(site: Site) -> None:
    own, private = site.folder / "own", site.folder / "private"
    own.mkdir()
    give(own)
    private.mkdir()
    become(site.start())
    site.run(f"os.symlink({str(own)!r}, 'data/own'); os.symlink({str(private)!r}, 'data/private')")
    site.sql(CREATE, "own/app.db")
    assert site.sql(f"INSERT INTO t VALUES (uuid7()); {COUNT}", "../own/app.db") == [[2]]
    assert site.tool("shell", site.node, "--database=own/app.db", "--mode=list", COUNT) == "2\n"
    with Guest(site) as guest:
        assert b"is missing" in guest.open("private/app.db")
    assert list(private.iterdir()) == []


def test_a_reader_cannot_commit_and_a_denial_fails_the_health_check(site: Site) -> None:
    require("sqlite3")
    address = f"127.0.0.1:{find_free_port()}"
    site.flags += ["--health", address]

    def health() -> str:
        try:
            with HTTP.open(f"http://{address}/active") as response:
                return str(response.read().decode())
        except OSError as error:
            with error as response:
                return str(response.read().decode())

    site.start().sql(CREATE)
    site.sql(CREATE, "secret.db")
    os.chmod(site.data / "secret.db", 0o600)
    become(site)
    site.run("os.system('sqlite3 data/secret.db .tables')")
    eventually(lambda: "warning: a program cannot use its database" in site.errors())
    assert site.sql(COUNT) == [[1]]
    with pytest.raises(RemoteError, match="readonly database"):
        site.sql("INSERT INTO t VALUES (2)")
    assert health() == "active\n"
    with pytest.raises(RemoteError, match="unable to open"):
        site.sql(COUNT, "secret.db")
    eventually(lambda: f"as user {USER}: {site.data}/secret.db: this user may not" in health())
    eventually(lambda: "warning: the application cannot use its database" in site.errors())


def test_the_user_gets_no_secret_and_can_change_no_hook(site: Site) -> None:
    listen = f"127.0.0.1:{find_free_port()}"
    site.variables |= {"QUORUMLITE_LISTEN": listen, "QUORUMLITE_SECRET": "nobody may see this"}
    become(site.start())
    site.sql(CREATE)
    assert "may see" not in site.run("repr(os.environ)")
    hooks = site.run("os.environ['PYTHONPATH'].split(':')[0]")
    for path in (hooks, *Path(hooks).glob("*.*"), site.run("os.environ['QUORUMLITE_EXTENSION']")):
        assert site.run(f"[os.access({str(path)!r}, it) for it in (os.R_OK, os.W_OK)]") == [1, 0]
    assert not site.run("os.access('data/.quorumlite', os.X_OK)")


def test_a_start_script_does_not_give_the_data_directory_away(site: Site) -> None:
    site.start().sql(CREATE)
    site.run(f"os.system('chown -R {USER} data; chmod -R a+rwX data')")
    eventually(lambda: (site.node.stat().st_uid, site.node.stat().st_mode & 0o777) == (0, 0o700))
    become(site)
    assert site.sql(f"INSERT INTO t VALUES (2); {COUNT}") == [[2]]
    site.stop()
    assert site.start().sql(COUNT) == [[2]]


def test_perl_can_require_and_start_programs_after_the_change(site: Site) -> None:
    require("perl", "sqlite3")
    extension = site.folder / "cache/quorumlite.so"
    shutil.copy(Path(quorumlite.__file__).parent / "extension/quorumlite.so", extension)
    site.variables["QUORUMLITE_EXTENSION"] = str(extension)
    script = f"""
        use POSIX; POSIX::setuid({USER}); require DBI;
        DBI->connect('dbi:SQLite:data/app.db')->do('CREATE TABLE t AS SELECT uuid7()') or die;
        system('perl', '-e', '1') == 0 or die;
        exec 'sqlite3', 'data/app.db', 'INSERT INTO t VALUES (uuid7()); {COUNT}'
    """
    done = run_once(site, "perl", "-e", script)
    assert (done.returncode, done.stdout) == (0, "2\n"), done.stderr


@pytest.mark.parametrize("trick", ["folder", "link to a folder", "link to a file"])
def test_root_refuses_what_the_user_has_put_in_the_place_of_its_files(
    site: Site, trick: str
) -> None:
    private = site.folder / "private"
    private.mkdir()
    planted = site.node
    if trick == "folder":
        planted.mkdir()
    elif trick == "link to a folder":
        planted.symlink_to(private)
    else:
        site.flags = ["--database", "data/app.db"]
        planted = site.data / "app.db"
        planted.symlink_to(private / "app.db")
    os.chown(planted, USER, USER, follow_symlinks=False)
    done = run_once(site, "true")
    assert done.returncode != 0
    assert "CONFIG_PERMISSION" in done.stderr
    assert list(private.iterdir()) == []


@pytest.mark.parametrize("suffix", ["-shm", "-wal"])
@pytest.mark.parametrize("exists", [False, True])
def test_a_file_of_root_is_not_given_away_as_a_journal(
    site: Site, suffix: str, exists: bool
) -> None:
    secret = site.data / "settings"
    secret.write_text("only for root")
    secret.chmod(0o600)
    site.variables["QUORUMLITE_TIMEOUT"] = "1"
    become(site.start())
    if exists:
        with contextlib.closing(sqlite3.connect(site.data / "new.db")) as db:
            db.executescript(f"PRAGMA journal_mode = WAL; {CREATE}")
        give(site.data / "new.db")
    with open(secret) as file:
        site.run(f"os.rename('data/settings', 'data/new.db{suffix}')")
        with contextlib.suppress(RemoteError):
            site.run("connect('new.db', timeout=0).execute('CREATE TABLE u(v)').fetchall()")
        assert os.fstat(file.fileno()).st_uid == 0


def test_a_private_folder_of_root_stays_private_on_other_machines(members: list[Site]) -> None:
    for member in members:
        give(member.data)
        (member.data / "keys/old").mkdir(parents=True)
        (member.data / "keys/old/key").touch()
        (member.data / "keys").chmod(0o700)
    first, second, _ = sites.start(members)
    become(first)
    first.run("os.rename('data/keys', 'data/away'); os.mkdir('data/keys')")
    first.sql(CREATE, "keys/app.db")
    # The other machines apply the permissions in the order of the names.
    first.sql(CREATE, "last.db")
    eventually(lambda: owner(second.data / "last.db") == USER)
    assert owner(second.data / "keys") == 0


def test_a_new_database_can_be_used_at_once_on_another_machine(members: list[Site]) -> None:
    for member in members:
        os.chown(member.data, 0, USER)
        member.data.chmod(0o2775)
        member.flags += ["--database", "www/site/db/"]
    (members[0].folder / "www/site/db").mkdir(parents=True)
    give(members[0].folder / "www/site/db")
    first, second, _ = sites.start(members)
    become(first)
    become(second)
    for name in ["../www/site/db/app.db", *(f"{number}.db" for number in range(20))]:
        first.sql(CREATE, name)
        eventually((second.data / name).exists)
        assert second.sql(f"INSERT INTO t VALUES (2); {COUNT}", name) == [[2]]


def test_the_commits_of_a_user_have_their_files_after_a_takeover(members: list[Site]) -> None:
    for member in members:
        give(member.data)
        member.flags[-1:] = ["one", "--files", "data"]
        member.spawn()

    def find_active(candidates: list[Site]) -> Site:
        active = eventually(lambda: [it for it in candidates if "active:" in it.errors()])[0]
        become(active.wait())
        return active

    first = find_active(members)
    first.sql(CREATE)
    first.run("db = connect(); db.execute('SELECT * FROM t').fetchall()")
    first.send("""
        with open("data/upload", "wb") as file:
            file.write(os.urandom(10_000_000))
        db.execute("INSERT INTO t VALUES (2)").fetchall()
    """)
    first.receive()
    first.kill()
    second = find_active([member for member in members if member is not first])
    assert (second.data / "upload").read_bytes() == (first.data / "upload").read_bytes()
    assert owner(second.data / "upload") == USER
    assert second.sql(f"INSERT INTO t VALUES (3); {COUNT}") == [[3]]


def test_the_user_can_write_to_a_folder_that_root_has_created_for_its_files(site: Site) -> None:
    site.flags += ["--files", "data/media/uploads"]
    become(site.start())
    site.run("open('data/media/uploads/photo', 'x').close()")
    assert owner(site.data / "media") == USER


def test_the_syncs_of_a_user_wait_for_its_files(site: Site) -> None:
    site.flags += ["--files", "data", "--max-file-bytes=10"]
    become(site.start())
    site.run("file = open('data/upload', 'wb', buffering=0); file.write(bytes(10)); os.fsync(file)")
    with pytest.raises(RemoteError, match="Input/output error"):
        site.run("file.write(bytes(1)); os.fsync(file)")
    assert "the log of `run` says why" in site.errors()


def test_a_job_of_the_user_is_told_to_start_as_root(site: Site) -> None:
    become(site.start())
    site.sql(CREATE)
    site.flags += ["--if-active"]
    # The interpreter may be in a folder that the user cannot enter, so the user changes late.
    tool = f"""
import os, sys, quorumlite.__main__ as tool
os.setuid({USER})
sys.argv[1:] = ["run", *{site.flags}, "--", "true"]
tool.main()
"""
    refused = subprocess.run(
        [sys.executable, "-c", tool], cwd=site.folder, capture_output=True, text=True, check=False
    )
    assert "runuser -u USER" in refused.stderr

    insert = f"""
import os, sqlite3
os.setuid({USER})
sqlite3.connect("data/app.db", isolation_level=None).execute("INSERT INTO t VALUES (2)")
"""
    job = run_once(site, sys.executable, "-c", insert)
    assert job.returncode == 0, job.stderr
    assert site.sql(COUNT) == [[2]]


def test_the_commits_of_a_user_reach_the_cluster(members: list[Site]) -> None:
    give(members[0].data)
    first, second, third = sites.start(members)
    become(first)
    first.sql(CREATE)
    for count in range(2, 10):
        second.sql("INSERT INTO t VALUES (0)")
        assert first.sql(f"INSERT INTO t VALUES (0); {COUNT}") == [[2 * count - 1]]
    first.kill()
    eventually(lambda: third.data.stat().st_uid == USER)
    become(third)
    assert third.sql(f"INSERT INTO t VALUES (0); {COUNT}") == [[18]]
    third.sql(CREATE, "new.db")


def test_a_machine_catches_up_from_a_snapshot(members: list[Site]) -> None:
    for member in members:
        give(member.data)
        member.variables["QUORUMLITE_MAX_LOG_BYTES"] = str(1 << 20)
    first, _, last = sites.start(members)
    first.sql(CREATE)
    last.stop()
    stopped_at = first.status()["applied_index"]

    def is_purged() -> bool:
        first.sql("UPDATE t SET v = randomblob(500000)")
        return all(it.status()["purged_index"] > stopped_at + 5 for it in members[:2])

    eventually(is_purged)
    assert last.start().sql("SELECT length(v) FROM t") == [[500000]]


def test_a_transaction_outlives_the_owner_of_the_node(site: Site) -> None:
    assert run_once(site, "true").returncode == 0
    with subprocess.Popen([*TOOL, "serve", site.node], stdout=subprocess.PIPE, text=True) as owner:
        try:
            assert "is ready" in owner.stdout.readline()
            become(site.start())
            site.sql(CREATE)
            site.run("db = connect(); db.executescript('BEGIN; INSERT INTO t VALUES (2)')")
        finally:
            owner.kill()
    site.run("db.execute('COMMIT')")
    assert site.sql(COUNT) == [[2]]


def field(number: int, value: bytes | int) -> bytes:
    """Encode a field of a protobuf message: up to 127 bytes, or a number up to 127."""
    key = number << 3 | (2 if isinstance(value, bytes) else 0)
    head = bytes([key] if key < 128 else [key & 127 | 128, key >> 7])
    return head + (bytes([len(value)]) + value if isinstance(value, bytes) else bytes([value]))


class Guest(socket.socket):
    """Sends requests of core/engine/pages/proto/session.proto that the VFS never would."""

    def __init__(self, site: Site) -> None:
        super().__init__(socket.AF_UNIX)
        self.settimeout(HANG)
        found = site.node.stat()
        self.connect(f"\0quorumlite.guests/{found.st_dev}/{found.st_ino}")
        self.lent: list[int] = []

    def call(self, request: bytes, *files: int) -> bytes:
        request = field(1, 127) + request
        socket.send_fds(self, [struct.pack("<I", len(request)) + request], files)
        reply, lent, _, _ = socket.recv_fds(self, 4096, 2)
        self.lent += lent
        return reply

    def open(self, name: str, proof: Path | None = None, flags: int = os.O_RDWR) -> bytes:
        files = [os.open(proof, flags)] if proof else []
        reply = self.call(field(2, field(1, name.encode())), *files)
        for file in files:
            os.close(file)
        return reply

    def __exit__(self, *_: object) -> None:
        for file in self.lent:
            os.close(file)
        self.close()


def test_only_a_writable_descriptor_of_the_file_is_a_proof(site: Site) -> None:
    site.start().sql(CREATE)
    site.sql(CREATE, "other.db")
    app, other, main = site.data / "app.db", site.data / "other.db", site.node / "main.db"
    main.touch()
    attempts = [("app.db", app, flags) for flags in (os.O_RDONLY, os.O_WRONLY, os.O_PATH | 2)]
    attempts += [("app.db", None, 0), ("app.db", other, os.O_RDWR), ("main", main, os.O_RDWR)]
    for attempt in attempts:
        with Guest(site) as guest:
            guest.open(*attempt)
            assert (guest.lent, guest.recv(1)) == ([], b""), attempt
    with Guest(site) as guest:
        guest.open("app.db", app)
        assert len(guest.lent) == 2
        for file in guest.lent:
            assert (os.fstat(file).st_uid, os.fstat(file).st_mode & 0o777) == (0, 0o600)
            with pytest.raises(OSError, match="Bad file descriptor"):
                os.write(file, b"x")


def commit(change: bytes = b"", rest: bytes = b"", database: bytes = b"app.db") -> bytes:
    return field(1, field(1, database) + change) + rest


FORBIDDEN = {
    "load": field(19, field(1, b"app.db") + field(2, b"/etc/passwd")),
    "supervise": field(10, field(1, 1)),
    "compare files": field(17, b""),
    "adopt files": field(18, b""),
    "check a condition": field(11, field(1, b"lock")),
    "commit with a condition": field(6, commit(rest=field(3, field(1, b"lock")))),
    "commit with receipts": field(6, commit(rest=field(4, field(4, 1)))),
    "drop": field(6, commit(field(4, b""))),
    "rename": field(6, commit(field(10, field(1, b"other.db")))),
    "resume another database": field(14, field(1, commit(database=b"other.db"))),
    "resume a drop": field(14, field(1, commit()) + field(2, field(2, field(4, b"")))),
}


def test_a_guest_can_do_nothing_but_use_its_database(site: Site) -> None:
    site.start().sql(CREATE)
    site.sql(CREATE, "other.db")
    with Guest(site) as guest:
        assert b"may not" in guest.call(field(4, b"")), "a lock needs a proof"
    with open(site.data / "app.db", "r+b") as proof:
        for name, request in FORBIDDEN.items():
            with Guest(site) as guest:
                assert b"may not" in guest.call(request), name
            with Guest(site) as guest:
                guest.open("app.db", site.data / "app.db")
                assert b"may not" in guest.call(request, proof.fileno()), name
    assert site.sql(COUNT) == site.sql(COUNT, "other.db") == [[1]]


def test_a_connection_that_root_has_opened_serves_only_its_database(site: Site) -> None:
    for request in (FORBIDDEN["load"], FORBIDDEN["rename"], field(2, field(1, b"other.db"))):
        site.start().sql(CREATE.replace("TABLE", "TABLE IF NOT EXISTS"))
        site.run("import contextlib, select, stat")
        become(site)
        frame = struct.pack("<I", len(request)) + request
        reply = site.run(f"""
            def is_socket(number):
                with contextlib.suppress(OSError):
                    return stat.S_ISSOCK(os.fstat(number).st_mode)
            [link] = filter(is_socket, range(3, 2048))
            os.write(link, {frame!r})
            select.select([link], [], [])
            os.read(link, 4096)
        """)
        assert "this connection may not" in reply
        site.stop()


def test_a_connection_that_root_has_opened_cannot_change_permissions(site: Site) -> None:
    site.start().sql(CREATE, "secret.db")
    (site.data / "secret.db").chmod(0o600)
    site.stop()
    site.start().sql(CREATE)
    site.run("import contextlib, select, stat, struct")
    become(site)
    site.run("""
        def is_socket(number):
            with contextlib.suppress(OSError):
                return stat.S_ISSOCK(os.fstat(number).st_mode)
        [link] = filter(is_socket, range(3, 2048))
        def call(request):
            os.write(link, struct.pack("<I", len(request)) + request)
            select.select([link], [], [])
            return os.read(link, 4096).hex()
    """)

    def call(request: bytes) -> bytes:
        return bytes.fromhex(site.run(f"call({field(1, 127) + request!r})"))

    call(field(2, field(1, b"app.db")))
    grant = call(field(4, b""))
    # The head's ID, version and checksum have a key and eight bytes each.
    head = grant[grant.index(b"\x09", 8) :]
    base = b"\x11" + head[10:18] + b"\x19" + head[19:27]
    permission = field(1, b"secret.db") + field(2, 0o066)
    call(field(6, commit(base, field(4, field(5, permission)))))
    site.stop()
    site.start()
    assert (site.data / "secret.db").stat().st_mode & 0o777 == 0o600
