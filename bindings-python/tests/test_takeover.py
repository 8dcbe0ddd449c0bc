"""The commits of other processes succeed exactly once when the node's owner is killed."""

from __future__ import annotations

import contextlib
import itertools
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, until

# Prints a letter for each insert that has returned: "o" as the owner, or "c" as a client.
WRITER = """
import itertools, os, sys, quorumlite
from quorumlite import dbapi2
name, mode = sys.argv[1:]
node = quorumlite.open("node", timeout=60)
db = dbapi2.connect(node, timeout=60)
db.execute(f"PRAGMA journal_mode = {mode}")
for number in itertools.count():
    if os.path.exists("stop"):
        break
    with db:
        db.execute("INSERT INTO t VALUES (?, ?)", (name, number))
    with db:
        db.execute("BEGIN IMMEDIATE")
    os.write(1, b"o" if node.is_owner else b"c")
"""


class Writer:
    def __init__(self, folder: Path, name: str, mode: str) -> None:
        self.name = name
        self.output = folder / name
        with self.output.open("w") as output:
            command = [sys.executable, "-c", WRITER, name, mode]
            self.process = subprocess.Popen(command, cwd=folder, stdout=output)

    def commits(self) -> int:
        return self.output.stat().st_size

    def is_owner(self) -> bool:
        return self.output.read_bytes().endswith(b"o")

    def await_commits(self) -> None:
        wanted = self.commits() + 5
        until(lambda: self.commits() >= wanted or self.process.poll() is not None)
        assert self.process.poll() is None, "an insert has failed"

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


@pytest.fixture
def cleanup() -> Iterator[contextlib.ExitStack]:
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.mark.parametrize("mode", ["DELETE", "WAL"])
def test_killing_the_owner_fails_no_commit_of_another_process(
    tmp_path: Path, cleanup: contextlib.ExitStack, mode: str
) -> None:
    with quorumlite.open(tmp_path / "node") as node, node.session() as session:
        session.execute("CREATE TABLE t(name, number)")
        session.execute(f"PRAGMA journal_mode = {mode}")
    names = (f"writer-{number}" for number in itertools.count())

    def start() -> Writer:
        writer = Writer(tmp_path, next(names), mode)
        cleanup.callback(writer.kill)
        return writer

    running = [start() for _ in range(4)]
    killed = []
    for _ in range(10):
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

    with quorumlite.open(tmp_path / "node") as node:
        for writer in running + killed:
            rows = node.query("SELECT number FROM t WHERE name = ? ORDER BY 1", [writer.name])
            assert [row[0] for row in rows] == list(range(len(rows)))
            assert len(rows) - writer.commits() in ((0, 1) if writer in killed else (0,))
