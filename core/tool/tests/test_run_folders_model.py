"""Generated file operations, commits, kills and power cuts leave no row without its file.

`make folders-test` makes 200 faults. A seed repeats the choices, but not the timing.
"""

import collections
import contextlib
import json
import os
import random
import shutil
import signal
import sqlite3
import sys
import time
from pathlib import Path

import pytest
from deployments import Deployment, Member, cleaning_up
from disks import LoopDisk
from folders import OPTIONS, until_mirrored
from machines import eventually
from skips import skip_without

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")

FAULTS = int(os.environ.get("QUORUMLITE_FOLDER_FAULTS") or 6)
SEED = int(os.environ.get("QUORUMLITE_FOLDER_SEED") or 1)
WORKLOAD = Path(__file__).with_name("folder_workload.py")
STORED_UPLOADS = """
    SELECT CAST(substr(bytes, 1, 16) AS TEXT), size FROM entry JOIN chunk ON entry = entry.id
    WHERE deleted IS NULL AND number = 0 AND chunk.id < (SELECT sequence FROM state)"""

# The uploads that were deleted in a commit which had no other copy. A crash then would have lost
# them.
INTERRUPTED_UPLOADS = """
    WITH copy AS MATERIALIZED (
        SELECT CAST(substr(bytes, 1, 16) AS TEXT) AS key, size, created, deleted
        FROM entry JOIN chunk ON entry = entry.id
        WHERE number = 0 AND chunk.id < (SELECT sequence FROM state)
            AND (deleted IS NULL OR sequence > (SELECT purged FROM state)))
    SELECT key, size FROM copy AS old WHERE deleted IS NOT NULL AND NOT EXISTS (
        SELECT 1 FROM copy WHERE key = old.key AND created <= old.deleted
            AND coalesce(deleted > old.deleted, true))"""


class Scenario:
    def __init__(self, deployment: Deployment, disks: dict[str, LoopDisk], log: Path) -> None:
        self.deployment, self.disks, self.log = deployment, disks, log
        self.random = random.Random(SEED)
        self.counts: collections.Counter[str] = collections.Counter()

    def run(self, faults: int) -> None:
        kinds = [self.kill_active, self.restart_standby]
        if self.disks:
            kinds += [self.cut_active, self.cut_standby, self.cut_all]
        self.deployment.spawn()
        self.check_next_start()
        for number in range(faults):
            self.work()
            fault = kinds[number] if number < len(kinds) else self.random.choice(kinds)
            self.counts[fault.__name__] += 1
            fault()
        self.work()
        self.deployment.active.send("stop")
        eventually(lambda: self.deployment.active.poll_line(0) == "stopped")
        until_mirrored(self.deployment)
        print(dict(self.counts), len(self.acknowledged("added")), "uploads")

    def acknowledged(self, kind: str) -> set[str]:
        lines = (line.split(" ", 1) for line in self.log.read_text().splitlines())
        return {rest for word, rest in lines if word == kind}

    def work(self) -> None:
        """Let the application commit something, and stop at no particular moment."""
        goal = len(self.acknowledged("added")) + self.random.randint(5, 40)

        def is_done() -> bool:
            assert not self.acknowledged("error")
            self.check_stored_files()
            return len(self.acknowledged("added")) >= goal

        eventually(is_done)
        self.check_stored_files(includes_past=True)
        time.sleep(self.random.random() * 0.02)

    def check_stored_files(self, includes_past: bool = False) -> None:
        """A crash could leave any state of the database of the files, so this samples many."""
        active = self.deployment.active
        (files,) = (active.node / "databases").glob("*.db")

        def query(path: Path, sql: str) -> set[tuple[str, int]]:
            with contextlib.closing(sqlite3.connect(f"{path.as_uri()}?mode=ro", uri=True)) as db:
                return set(db.execute(sql))

        uploads = "SELECT key, size FROM upload"
        before = query(active.data / "app.db", uploads)
        stored = query(files, STORED_UPLOADS)
        interrupted = query(files, INTERRUPTED_UPLOADS) if includes_past else set()
        lasting = before & query(active.data / "app.db", uploads)
        assert not lasting - stored
        assert not lasting & interrupted

    def check_next_start(self, added: set[str] | None = None) -> None:
        """The new instance must have found the files of all uploads that were `added`."""

        def started() -> tuple[Member, str] | None:
            lines = ((member, member.poll_line(0)) for member in self.deployment.running)
            return next(((member, line) for member, line in lines if line), None)

        self.deployment.active, found = eventually(started)
        assert not self.acknowledged("error")
        assert not (added or set()) - self.acknowledged("removing") - set(json.loads(found))

    def crash(self, members: list[Member], cuts_power: bool) -> None:
        for member in members:
            member.signal(signal.SIGSTOP)
        added = self.acknowledged("added")
        for member in members:
            member.kill()
            if cuts_power:
                self.disks[member.name].cut_power()
        if self.random.random() < 0.5 or not self.deployment.running:
            self.deployment.spawn()
        if self.deployment.active in members:
            self.check_next_start(added)
        self.deployment.spawn()

    def kill_active(self) -> None:
        self.crash([self.deployment.active], cuts_power=False)

    def cut_active(self) -> None:
        self.crash([self.deployment.active], cuts_power=True)

    def restart_standby(self) -> None:
        self.crash(self.deployment.standbys[:1], cuts_power=False)

    def cut_standby(self) -> None:
        self.crash(self.deployment.standbys[-1:], cuts_power=True)

    def cut_all(self) -> None:
        self.crash(self.deployment.members, cuts_power=True)


def run_scenario(tmp_path: Path, faults: int, has_disks: bool) -> None:
    print(f"QUORUMLITE_FOLDER_SEED={SEED} QUORUMLITE_FOLDER_FAULTS={faults}")
    with contextlib.ExitStack() as cleanup:
        names = ("n1", "n2", "n3") if has_disks else ()
        disks = {name: LoopDisk(tmp_path / name) for name in names}
        for disk in disks.values():
            cleanup.callback(disk.unmount)
        if not all(disk.create() for disk in disks.values()):
            skip_without("root and loop devices on Linux")
        log = tmp_path / "acknowledgements"
        log.touch()
        deployment = Deployment(tmp_path)
        deployment.configure(*OPTIONS)
        for member in deployment.members:
            member.command = [sys.executable, str(WORKLOAD), str(SEED), str(log)]
            # A member that was stopped then sometimes needs a snapshot.
            member.variables["QUORUMLITE_MAX_LOG_BYTES"] = str(4 << 20)
            # What `run` has printed must survive the power cuts.
            errors = member.folder / "errors"
            errors.symlink_to(shutil.move(errors, tmp_path / f"{member}.log"))
        for disk in disks.values():
            disk.sync()
        with cleaning_up(deployment.members):
            Scenario(deployment, disks, log).run(faults)


def test_no_kill_separates_a_row_from_its_file(tmp_path: Path) -> None:
    run_scenario(tmp_path, 3, has_disks=False)


@pytest.mark.slow
def test_no_power_cut_separates_a_row_from_its_file(tmp_path: Path) -> None:
    run_scenario(tmp_path, FAULTS, has_disks=True)
