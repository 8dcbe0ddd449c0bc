"""A cluster in an fscrypt folder leaves no plain text on the disk (SECURITY.md)."""

import mmap
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import HANG, find_free_port
from machines import TOOL
from skips import require_root, skip_without

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="fscrypt is part of Linux"),
]

MARKER = "a diagnosis that must stay secret"
# Each `os.sync()` puts files on the disk that are deleted soon afterwards.
CLUSTER = """
import os, sys, time
import quorumlite

marker, *ports = sys.argv[1:]
key = os.urandom(32).hex()
nodes = []
for port in ports:
    backups = quorumlite.Backups("backups", key=key)
    join = [f"127.0.0.1:{ports[0]}"] if nodes else []
    listen = f"127.0.0.1:{port}"
    nodes.append(quorumlite.open(f"app/data/{port}", listen=listen, join=join, backups=backups))
    if len(nodes) == 1:
        nodes[0].execute("CREATE TABLE t(text, padding)")
        rows = [(marker, os.urandom(500)) for _ in range(20_000)]
        nodes[0].execute_many("INSERT INTO t VALUES (?, ?)", rows)
leader, follower, _ = nodes

follower.backup("app.backup", key=key, vacuum=True, progress=lambda _: os.sync())
index = follower.load("app.backup", key=key).index
while leader.status().backup_index < index:
    time.sleep(0.05)
# This sort does not fit into SQLite's cache.
sql = "SELECT * FROM t, (VALUES (1), (2), (3)) ORDER BY padding"
for number, _ in enumerate(follower.query_stream(sql)):
    if number == 0:
        os.sync()
for node in nodes:
    node.close()
"""
APPLICATION = """
import os, sqlite3, sys

db = sqlite3.connect("app/app.db")
db.execute("CREATE TABLE t(text, padding)")
db.executemany("INSERT INTO t VALUES (?, randomblob(500))", [(sys.argv[1],)] * 20_000)
db.commit()
sorted_rows = db.execute("SELECT * FROM t ORDER BY padding")
os.sync()
"""


class Disk:
    """An ext4 file system in a file, whose folder `app` is encrypted as in the guide."""

    def __init__(self, folder: Path) -> None:
        self.image = folder / "disk"
        self.root = folder / "srv"
        self.key = f"--key={folder / 'app.key'}"
        (folder / "app.key").write_bytes(os.urandom(32))
        # The machine's own configuration stays as it is.
        self.variables = {
            "FSCRYPT_CONF": str(folder / "fscrypt.conf"),
            "FSCRYPT_ROOT_MNT": str(self.root),
            "PATH": f"{os.environ['PATH']}:/usr/sbin",
        }

    def run(self, *command: str | Path, **variables: str) -> None:
        environment = os.environ | self.variables | variables
        subprocess.run(command, cwd=self.root, env=environment, check=True, timeout=10 * HANG)

    def mount(self) -> None:
        self.root.mkdir()
        self.run("truncate", "--size=2G", self.image)
        self.run("mkfs.ext4", "-q", self.image)
        self.run("tune2fs", "-O", "encrypt", self.image)
        self.run("mount", "-o", "loop", self.image, self.root)

    def encrypt(self) -> None:
        self.run("fscrypt", "setup", "--quiet", "--time=1ms")
        self.run("mkdir", "app", "tmp")
        self.run("fscrypt", "encrypt", "app", "--source=raw_key", "--name=app", self.key)
        self.run("mkdir", "app/data", "app/tmp")

    def reveals(self, text: str) -> bool:
        os.sync()
        with open(self.image, "rb") as file:
            content = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
        with content:
            return content.find(text.encode()) >= 0


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Disk]:
    require_root()
    if not shutil.which("fscrypt"):
        skip_without("fscrypt")
    if not Path("/sys/fs/ext4/features/encryption").exists():
        skip_without("a kernel with encryption for ext4")
    disk = Disk(tmp_path)
    disk.mount()
    try:
        disk.encrypt()
        yield disk
    finally:
        subprocess.run(["umount", "--lazy", disk.root], check=True)
        disk.image.unlink()


def test_a_cluster_and_its_backups_leave_no_plain_text(disk: Disk) -> None:
    ports = [str(find_free_port()) for _ in range(3)]
    disk.run(sys.executable, "-c", CLUSTER, MARKER, *ports, TMPDIR=str(disk.root / "tmp"))
    assert not disk.reveals(MARKER)


@pytest.mark.parametrize(("temporary", "leaks"), [("app/tmp", False), ("tmp", True)])
def test_an_application_leaks_only_through_an_unencrypted_temporary_folder(
    disk: Disk, temporary: str, leaks: bool
) -> None:
    command = [*TOOL, "run", "--database", "app/app.db", "--", sys.executable, "-c", APPLICATION]
    disk.run(*command, MARKER, TMPDIR=str(disk.root / temporary))
    assert disk.reveals(MARKER) == leaks


def test_a_node_starts_only_in_the_unlocked_folder(disk: Disk) -> None:
    guide = (Path(__file__).parents[3] / "SECURITY.md").read_text()
    (unlock,) = re.findall(r"^ExecStartPre=\+(.*)", guide, re.M)
    unlock = unlock.replace("--key=/run/app.key", disk.key)
    shell = [*TOOL, "shell", str(disk.root / "app/data")]
    disk.run(*shell, "CREATE TABLE t AS SELECT 7")
    disk.run("fscrypt", "lock", "app")
    refused = subprocess.run([*shell, "SELECT 1"], capture_output=True, text=True, timeout=HANG)
    assert "unlock the encrypted folder" in refused.stderr

    for _ in "boot", "restart":
        disk.run("sh", "-c", unlock.replace("/srv/app", "app"))
    assert subprocess.check_output([*shell, "SELECT * FROM t"], timeout=HANG) == b"7\n"
    with pytest.raises(subprocess.CalledProcessError):
        disk.run("sh", "-c", unlock.replace("/srv/app", "tmp"))
