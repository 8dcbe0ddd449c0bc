"""The commits of other processes succeed exactly once when the node's owner is killed."""

import contextlib
import itertools
import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, Fleet, find_free_port, until

# Prints a letter for each insert that has returned: "o" as the owner, or "c" as a client.
WRITER = """
import itertools, json, os, sys, quorumlite
from quorumlite import dbapi2
name, mode, size, options = sys.argv[1:]
node = quorumlite.open("node", timeout=60, **json.loads(options))
db = dbapi2.connect(node, timeout=60)
db.execute(f"PRAGMA journal_mode = {mode}")
for number in itertools.count():
    if os.path.exists("stop"):
        break
    with db:
        db.execute("INSERT INTO t VALUES (?, ?)", (name, number))
        db.execute("REPLACE INTO blob(rowid, a) VALUES (1, randomblob(?))", (size,))
    with db:
        db.execute("BEGIN IMMEDIATE")
    os.write(1, b"o" if node.is_owner else b"c")
"""


class Writer:
    def __init__(self, folder: Path, name: str, arguments: list[str]) -> None:
        self.name = name
        self.output = folder / name
        with self.output.open("w") as output:
            command = [sys.executable, "-c", WRITER, name, *arguments]
            self.process = subprocess.Popen(command, cwd=folder, stdout=output)

    def commits(self) -> int:
        return self.output.stat().st_size

    def is_owner(self) -> bool:
        return self.output.read_bytes().endswith(b"o")

    def await_commits(self) -> None:
        wanted = self.commits() + 2
        until(lambda: self.commits() >= wanted or self.process.poll() is not None)
        assert self.process.poll() is None, "an insert has failed"

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


@pytest.fixture
def cleanup() -> Iterator[contextlib.ExitStack]:
    with contextlib.ExitStack() as stack:
        yield stack


def start_other_members(folder: Path, cleanup: contextlib.ExitStack) -> dict[str, object]:
    """Open two nodes, and return the options of a third voter."""
    first, second, third = (f"127.0.0.1:{find_free_port()}" for _ in range(3))
    joining = {"join": [first], "secret": Fleet.SECRET, "role": "voter"}
    cleanup.enter_context(quorumlite.open(folder / "first", listen=first, secret=Fleet.SECRET))
    cleanup.enter_context(quorumlite.open(folder / "second", listen=second, **joining))
    return {"listen": third, **joining}


@pytest.mark.parametrize(
    ("mode", "role", "size"),
    [
        ("DELETE", "standalone", 1),
        ("WAL", "standalone", 1),
        pytest.param("DELETE", "follower", 1, marks=pytest.mark.slow),
        pytest.param("WAL", "leader", 1, marks=pytest.mark.slow),
        # These commits are sent in chunks.
        pytest.param("DELETE", "standalone", 1_200_000, marks=pytest.mark.slow),
        pytest.param("WAL", "follower", 1_200_000, marks=pytest.mark.slow),
    ],
)
def test_killing_the_owner_fails_no_commit_of_another_process(
    tmp_path: Path, cleanup: contextlib.ExitStack, mode: str, role: str, size: int
) -> None:
    options = {} if role == "standalone" else start_other_members(tmp_path, cleanup)
    with quorumlite.open(tmp_path / "node", **options) as node, node.session() as session:
        session.execute("CREATE TABLE t(name, number)")
        session.execute("CREATE TABLE blob(a)")
        session.execute(f"PRAGMA journal_mode = {mode}")
    names = (f"writer-{number}" for number in itertools.count())

    def start() -> Writer:
        writer = Writer(tmp_path, next(names), [mode, str(size), json.dumps(options)])
        cleanup.callback(writer.kill)
        return writer

    running = [start() for _ in range(4)]
    killed = []
    for _ in range(10 if size == 1 else 2):
        if role == "leader":
            running[0].await_commits()
            with quorumlite.open(tmp_path / "node", **options) as node:
                node.transfer_leadership(node.status().node_id)
        for writer in running:
            writer.await_commits()
        until(lambda: any(writer.is_owner() for writer in running))
        owner = next(writer for writer in running if writer.is_owner())
        owner.kill()
        killed.append(owner)
        running.remove(owner)
        running.append(start())
    (tmp_path / "stop").touch()
    assert [writer.process.wait(HANG) for writer in running] == [0] * 4

    with quorumlite.open(tmp_path / "node", **options) as node:
        for writer in running + killed:
            rows = node.query("SELECT number FROM t WHERE name = ? ORDER BY 1", [writer.name])
            assert [row[0] for row in rows] == list(range(len(rows)))
            assert len(rows) - writer.commits() in ((0, 1) if writer in killed else (0,))


# Waits within a transaction until it reads a line.
INTERRUPTED_WRITER = """
import quorumlite
from quorumlite import dbapi2
db = dbapi2.connect(quorumlite.open("node", timeout=60), timeout=60)
db.execute("INSERT INTO t VALUES ('interrupted')")
print(flush=True)
input()
db.commit()
"""

OWNER = """
import quorumlite
node = quorumlite.open("node")
node.execute("CREATE TABLE t(name)")
print(flush=True)
input()
"""


# Outside the quick suite, because the writer must commit within the grace period of one second.
@pytest.mark.slow
def test_an_owner_that_closes_at_once_still_waits_for_interrupted_commits(
    tmp_path: Path, cleanup: contextlib.ExitStack
) -> None:
    def start(script: str) -> subprocess.Popen[bytes]:
        command = [sys.executable, "-c", script]
        pipe = subprocess.PIPE
        process = subprocess.Popen(command, cwd=tmp_path, stdin=pipe, stdout=pipe)
        cleanup.enter_context(process)
        cleanup.callback(process.kill)
        assert process.stdout
        assert process.stdout.readline()
        return process

    owner = start(OWNER)
    writer = start(INTERRUPTED_WRITER)
    # Otherwise the writer would become the next owner.
    writer.send_signal(signal.SIGSTOP)
    os.waitpid(writer.pid, os.WUNTRACED)
    owner.kill()
    owner.wait()

    def commit() -> None:
        writer.send_signal(signal.SIGCONT)
        writer.communicate(b"\n", HANG)

    late_commit = threading.Timer(0.5, commit)
    with quorumlite.open(tmp_path / "node"):
        late_commit.start()
    with quorumlite.open(tmp_path / "node") as node:
        node.execute("INSERT INTO t VALUES ('later')")
        late_commit.join()
        assert writer.returncode == 0
        assert [row[0] for row in node.query("SELECT name FROM t")] == ["interrupted", "later"]
