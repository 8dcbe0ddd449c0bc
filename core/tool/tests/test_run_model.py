"""Generated commits, file operations and faults on three machines, compared with file_model.py.

`make files-test` runs 2,000 steps. A seed repeats the choices, but not the timing, which decides
the active machine and the outcome of an interrupted operation.
"""

import collections
import contextlib
import itertools
import os
import random
import shutil
import signal
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from deployments import (
    QUESTION,
    Deployment,
    Member,
    cleaning_up,
    overwrite,
    remove_journals,
    rows_in,
    write_plain,
)
from disks import LoopDisk
from file_checker import Checker
from file_model import NAMED_FILE, Model
from machines import eventually
from sites import RemoteError
from skips import skip_without

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals and process groups")

STEPS = int(os.environ.get("QUORUMLITE_FILE_STEPS") or 100)
SEED = int(os.environ.get("QUORUMLITE_FILE_SEED") or 1)
MAX_DATABASES = 6
# The share of the application's file operations that a fault follows at once.
INTERRUPTED = 0.2


class Scenario:
    """Between two steps, at most one machine is stopped, and the others agree with the model."""

    def __init__(self, deployment: Deployment, disks: dict[str, LoopDisk]) -> None:
        self.deployment = deployment
        deployment.rejects_files = True
        self.disks = disks
        self.checker = Checker(deployment)
        self.random = random.Random(SEED)
        self.numbers = itertools.count(1)
        # An earlier main file of each name, as a repository or a deployment would have it.
        self.old_copies: dict[str, bytes] = {}
        self.counts: collections.Counter[str] = collections.Counter()

    def run(self) -> None:
        weights: dict[Callable[[], None], int] = {
            self.commit: 50,
            self.create: 4,
            self.delete: 4,
            self.recreate: 3,
            self.rename: 5,
            self.rename_onto_another: 2,
            self.rename_to_unmatched: 2,
            self.build_and_replace: 3,
            self.upload: 2,
            self.take_vacated_name: 1,
            self.load: 2,
            self.undo: 4,
            self.tamper_with_active: 4,
            self.tamper_with_standby: 2,
            self.tamper_while_stopped: 2,
            self.work_without_run: 2,
            self.stop_or_start_standby: 4,
            self.interrupt_commit: 4,
        }
        self.deployment.start()
        self.commit_to(NAMED_FILE)
        for number in range(STEPS):
            (step,) = self.random.choices(list(weights), list(weights.values()))
            if len(self.model.databases) < 3:
                step = self.create
            elif len(self.model.databases) > MAX_DATABASES:
                step = self.delete
            print(f"\n{number} {time.strftime('%X')} on {self.active}:", end="")
            self.note(step.__name__)
            step()
            self.checker.expect(self.model)
        self.deployment.start()
        self.checker.expect_one_of(self.model)
        self.checker.check_copies()
        for member in self.deployment.members:
            eventually(member.is_healthy)
        print(f"\n{len(self.model.losses)} drops and replacements; {dict(self.counts)}")

    @property
    def active(self) -> Member:
        return self.deployment.active

    @property
    def model(self) -> Model:
        return self.checker.model

    # Choices. Each is printed, so that the output tells what led to a failure.

    def note(self, event: str) -> None:
        self.counts[event] += 1
        print(f" {event};", end="", flush=True)

    def choose(self, *events: str) -> str:
        event = self.random.choice(events)
        self.note(event)
        return event

    def choose_name(self, names: list[str]) -> str:
        name = self.random.choice(names)
        print(f" {name};", end="")
        return name

    def existing_name(self, *excluded: str) -> str:
        return self.choose_name([name for name in self.model.databases if name not in excluded])

    def unused_name(self) -> str:
        number = next(self.numbers)
        return self.choose_name([f"{number}.db", f"users/{number}.db"])

    def free_name(self) -> str:
        if self.model.vacated and self.random.random() < 0.7:
            return self.choose_name(list(self.model.vacated[-3:]))
        return self.unused_name()

    def choose_standby(self) -> Member:
        standby = self.random.choice(self.deployment.standbys)
        print(f" {standby};", end="")
        return standby

    # Commits

    def commit(self) -> None:
        name = self.existing_name()
        if self.random.random() < 0.3:
            self.old_copies[name] = (self.active.data / name).read_bytes()
        self.commit_to(name)

    def create(self) -> None:
        self.commit_to(self.free_name())

    def commit_to(self, name: str) -> None:
        """Commit a row, without waiting until the other machines have it in their files."""
        value = next(self.numbers)
        self.insert(name, value)
        self.checker.model = self.model.commit(name, value)

    def insert(self, name: str, value: int) -> None:
        if not self.active.run(f"{name!r} in connections"):
            mode = self.choose("DELETE", "WAL")
            self.active.run(f"connections[{name!r}] = open_in({mode!r}, {name!r})")
        padding = self.random.choice([0, 100, 5000, 50_000])
        print(f" row {value};", end="")
        self.active.run(f"insert(connections[{name!r}], [{value}], {padding})")
        if self.choose("close", "leave open") == "close":
            self.close(name)

    def close(self, name: str) -> None:
        self.active.run(f"if {name!r} in connections: connections.pop({name!r}).close()")

    def use_old_connection(self, name: str) -> None:
        """A commit on a file that has lost its name may fail, but must count if it succeeds."""
        if self.random.random() < 0.3 and self.active.run(f"{name!r} in connections"):
            value = next(self.numbers)
            try:
                self.active.run(f"insert(connections[{name!r}], [{value}])")
            except RemoteError:
                self.note("old connection fails")
            else:
                self.note("old connection commits")
                self.checker.model = self.model.commit(name, value)

    def busy_name(self, *excluded: str) -> str:
        """A database that often has a commit which is not in its main file yet."""
        name = self.existing_name(*excluded)
        if self.random.random() < 0.6:
            self.commit_to(name)
        return name

    # The application's operations on files

    def delete(self) -> None:
        name = self.busy_name()
        is_interrupted = self.plan_interruption()
        self.remove(self.active, name)
        self.use_old_connection(name)
        self.finish(self.model.delete(name), [name], is_interrupted)

    def recreate(self) -> None:
        name = self.busy_name()
        self.close(name)
        value = next(self.numbers)
        self.active.run(f"os.remove('data/{name}'); write([{value}], {name!r})")
        self.checker.expect(self.model.load(name, [value]))

    def rename(self) -> None:
        old = self.busy_name(NAMED_FILE)
        is_interrupted = self.plan_interruption()
        # A rename that is lost leaves an unreplicated file, so no later step uses that name.
        new = self.unused_name() if is_interrupted else self.free_name()
        self.move_file(old, new)
        self.finish(self.model.rename(old, new), [old, new], is_interrupted)

    def rename_onto_another(self) -> None:
        old = self.busy_name(NAMED_FILE)
        new = self.busy_name(old)
        is_interrupted = self.plan_interruption()
        self.move_file(old, new)
        self.finish(self.model.rename(old, new), [old, new], is_interrupted)

    def rename_to_unmatched(self) -> None:
        name = self.busy_name(NAMED_FILE)
        outside = f"../exported-{next(self.numbers)}.db"
        self.move_file(name, outside)
        rows = self.model.databases[name]
        self.finish(self.model.delete(name), [name], is_interrupted=False)
        self.active.until_file(rows, outside)

    def build_and_replace(self) -> None:
        name = self.busy_name()
        is_interrupted = self.plan_interruption()
        value = next(self.numbers)
        built = f"../built-{value}.db"
        self.active.write([value], built)
        self.move_file(built, name)
        self.finish(self.model.load(name, [value]), [name], is_interrupted)

    def move_file(self, old: str, new: str) -> None:
        self.active.run(f"os.replace('data/{old}', 'data/{new}')")
        self.use_old_connection(old)

    def remove(self, member: Member, name: str) -> None:
        (member.data / name).unlink()
        if self.choose("with journals", "without journals") == "with journals":
            remove_journals(member.data / name)

    def plan_interruption(self) -> bool:
        """A fault of the active machine needs both others for a majority."""
        return len(self.deployment.running) == 3 and self.random.random() < INTERRUPTED

    def finish(self, after: Model, names: list[str], is_interrupted: bool) -> None:
        """Let the node notice an operation on `names`, which leads to `after`."""
        if is_interrupted:
            if self.choose("orderly end", "crash", "crash") == "crash":
                if self.random.random() < 0.5:
                    # The crash then comes while the node judges the file.
                    self.active.send(f"read({self.choose_name(names)!r})")
                self.crash_active()
                self.checker.expect_one_of(self.model, after)
            else:
                self.end_active()
                self.checker.expect_one_of(after)
            return
        if self.choose("close first", "close later") == "close first":
            for name in names:
                self.close(name)
        if self.random.random() < 0.9:
            self.open(self.choose_name(names), after)
        self.checker.expect(after)
        for name in names:
            self.close(name)

    def open(self, name: str, model: Model) -> None:
        if name in model.databases:
            assert self.active.read(name) == model.databases[name]
        else:
            with pytest.raises(RemoteError, match="unable to open"):
                self.active.read(name)

    # Other programs' files, and the operator's commands

    def upload(self) -> None:
        name = self.unused_name()
        rows = [next(self.numbers)]
        self.active.replace_file(rows, name)
        assert self.active.read(name) == rows
        self.checker.expect(self.model.load(name, rows))

    def take_vacated_name(self) -> None:
        name = self.busy_name(NAMED_FILE)
        self.remove(self.active, name)
        self.finish(self.model.delete(name), [name], is_interrupted=False)
        rows = [next(self.numbers)]
        self.active.replace_file(rows, name)
        with pytest.raises(RemoteError):
            self.active.write([0], name)
        assert rows_in(self.active.data / name) == rows
        if self.choose("load another", "remove it") == "remove it":
            (self.active.data / name).unlink()
        else:
            self.load_into(name)
            self.checker.expect_kept(self.active, name, rows)

    def load(self) -> None:
        self.load_into(self.busy_name())

    def load_into(self, name: str) -> None:
        member = self.random.choice(self.deployment.running)
        value = next(self.numbers)
        member.load(write_plain(member.folder / f"loaded-{value}.db", [value]), name)
        self.checker.expect(self.model.load(name, [value]))

    def undo(self) -> None:
        position = self.random.random()
        undos = [undo for undo in self.checker.undos() if undo.command.member.process]
        if undos:
            undo = undos[int(position * len(undos))]
            print(f" {undo.command.file};", end="")
            undo.command.run()
            self.checker.expect(self.model.load(undo.loss.name, undo.loss.rows))
            self.open(undo.loss.name, self.model)

    def tamper_with_active(self) -> None:
        member = self.active
        name = self.busy_name()
        is_interrupted = self.plan_interruption()
        foreign_rows = self.tamper(member, name)
        self.use_old_connection(name)
        self.finish(self.model, [name], is_interrupted)
        if foreign_rows and not is_interrupted:
            self.checker.expect_kept(member, name, foreign_rows)

    def tamper_with_standby(self) -> None:
        standby = self.choose_standby()
        name = self.existing_name()
        foreign_rows = self.tamper(standby, name, "unlink", "rename away", "leftover")
        sequel = self.choose("wait", "commit meanwhile", "take over")
        if sequel == "commit meanwhile":
            self.commit_to(name)
        elif sequel == "take over":
            self.deployment.move_to(standby)
        self.checker.expect_one_of(self.model)
        if foreign_rows:
            self.checker.expect_kept(standby, name, foreign_rows)

    def tamper_while_stopped(self) -> None:
        self.start_all()
        name = self.busy_name()
        member = self.random.choice(self.deployment.members)
        print(f" {member};", end="")
        self.stop(member)
        foreign_rows = None
        # A power cut can lose a new file.
        if (member.data / name).exists():
            foreign_rows = self.tamper(
                member, name, "unlink", "rename away", "leftover", "remove WAL"
            )
        self.deployment.start()
        self.checker.expect_one_of(self.model)
        if foreign_rows:
            self.checker.expect_kept(member, name, foreign_rows)

    def work_without_run(self) -> None:
        self.start_all()
        name = self.busy_name()
        member = self.active
        self.deployment.stop()
        value = next(self.numbers)
        write_plain(member.data / name, [value])
        rows = [*self.model.databases[name], value]
        asked = len(member.lines(QUESTION))
        self.deployment.spawn()
        eventually(lambda: len(member.lines(QUESTION)) > asked)
        choice = self.choose("adopt", "reject")
        member.tool(choice, member.node)
        eventually(lambda: all(it["application"] for it in member.status()["members"]))
        self.deployment.find_active()
        self.checker.expect(self.model.load(name, rows) if choice == "adopt" else self.model)
        self.checker.expect_kept(member, name, rows)

    def tamper(self, member: Member, name: str, *more_ways: str) -> list[int] | None:
        """Do something that must change no database. Return the rows that must be kept, if any."""
        path = member.data / name
        value = next(self.numbers)
        way = self.choose("replace", "copy over", "old copy", "four bytes", "truncate", *more_ways)
        if way == "replace":
            member.replace_file([value], name)
            return [value]
        if way == "copy over":
            # A checkpoint may write to the same file, so these rows need not survive.
            shutil.copy2(write_plain(member.folder / f"foreign-{value}.db", [value]), path)
        elif way == "old copy":
            incoming = member.folder / "incoming"
            incoming.write_bytes(self.old_copies.get(name) or path.read_bytes())
            incoming.replace(path)
        elif way == "four bytes":
            offset = int(self.random.random() * path.stat().st_size) // 4 * 4
            print(f" at {offset};", end="")
            overwrite(path, offset, b"XXXX")
        elif way == "truncate":
            os.truncate(path, 0)
        elif way == "unlink":
            self.remove(member, name)
        elif way == "rename away":
            path.rename(member.data / self.unused_name())
        elif way == "leftover":
            member.replace_file([value], self.unused_name())
        else:
            remove_journals(path)
        return None

    # Faults

    def stop_or_start_standby(self) -> None:
        if len(self.deployment.running) == 3:
            self.stop(self.choose_standby())
        else:
            self.start_all()

    def interrupt_commit(self) -> None:
        self.start_all()
        name = self.busy_name()
        value = next(self.numbers)
        self.active.send(f"write([{value}], {name!r})")
        self.crash_active()
        self.checker.expect_one_of(self.model, self.model.commit(name, value))

    def start_all(self) -> None:
        self.deployment.start()
        self.checker.expect(self.model)

    def end_active(self) -> None:
        way = self.choose("move", "restart")
        if way == "move":
            self.deployment.move_to(self.choose_standby())
        else:
            self.active.stop()
            self.deployment.start()

    def crash_active(self) -> None:
        time.sleep(self.random.choice([0, 0.002, 0.005, 0.02]))
        extent = self.choose("failover", "quick return", "all machines")
        self.crash(self.deployment.members if extent == "all machines" else [self.active])
        if extent == "failover":
            self.deployment.find_active()
        self.deployment.start()

    def stop(self, member: Member) -> None:
        if self.choose("stop", "crash") == "stop":
            member.stop()
        else:
            self.crash([member])

    def crash(self, members: list[Member]) -> None:
        for member in members:
            member.signal(signal.SIGSTOP)
        for member in members:
            member.kill()
        if self.disks and self.choose("kill", "power cut") == "power cut":
            for member in members:
                self.disks[member.name].cut_power()


@pytest.mark.slow
def test_a_power_cut_loses_what_was_not_synced(tmp_path: Path) -> None:
    disk = LoopDisk(tmp_path / "disk")
    if not disk.create():
        skip_without("root and loop devices on Linux")
    try:
        file = disk.folder / "file"
        file.write_bytes(b"old")
        disk.sync()
        overwrite(file, 0, b"new")
        disk.cut_power()
        assert file.read_bytes() == b"old"
    finally:
        disk.unmount()


@pytest.mark.slow
def test_files_follow_the_model(tmp_path: Path) -> None:
    print(f"QUORUMLITE_FILE_SEED={SEED} QUORUMLITE_FILE_STEPS={STEPS}")
    with contextlib.ExitStack() as cleanup:
        disks = {name: LoopDisk(tmp_path / name) for name in ("n1", "n2", "n3")}
        for disk in disks.values():
            cleanup.callback(disk.unmount)
        if not all(disk.create() for disk in disks.values()):
            disks = {}
        deployment = Deployment(tmp_path)
        deployment.configure("--database", "data/", "--database", "named.db")
        for member in deployment.members:
            (member.data / "users").mkdir()
            # A member that was stopped then sometimes needs a snapshot.
            member.variables["QUORUMLITE_MAX_LOG_BYTES"] = str(1 << 20)
            # What `run` has printed must survive the power cuts.
            errors = member.folder / "errors"
            errors.symlink_to(shutil.move(errors, tmp_path / f"{member}.log"))
        for disk in disks.values():
            disk.sync()
        with cleaning_up(deployment.members):
            Scenario(deployment, disks).run()
    if not disks:
        skip_without("root and loop devices on Linux for power cuts; the other faults passed")
