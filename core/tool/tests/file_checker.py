"""Compares three real machines with the model of file_model.py."""

import time
from dataclasses import dataclass
from pathlib import Path

from deployments import Deployment, LoadCommand, Member, rows_in, until_equal
from file_model import Loss, Model

# A copy expires after an hour. The databases are too small for one to expire by space.
UNDO_SECONDS = 3000


@dataclass
class Undo:
    """A logged command, which must bring `loss` back until `deadline` on the monotonic clock."""

    loss: Loss
    command: LoadCommand
    deadline: float


class Checker:
    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.model = Model()
        self._undos: list[Undo] = []
        self._kept: dict[Path, list[int]] = {}
        self._lines_read = dict.fromkeys(deployment.members, 0)

    def expect(self, model: Model) -> None:
        """Wait until the running machines have reached `model`, and have logged its new losses."""
        losses = model.losses[len(self.model.losses) :]
        self.model = model
        for name, rows in model.databases.items():
            self.deployment.until_files(rows, name)
        for name in model.vacated:
            self.deployment.until_files("missing", name)
        for loss in losses:
            self._until_logged(loss)

    def expect_one_of(self, *models: Model) -> None:
        """After a fault, the application must at once see all of one of `models`."""
        active = self.deployment.active
        found = {name: active.read(name) for name in sorted(active.databases())}
        matching = [model for model in models if model.databases == found]
        assert matching, f"found {found}, but expected one of {[m.databases for m in models]}"
        self.expect(matching[0])

    def expect_kept(self, member: Member, name: str, rows: list[int]) -> None:
        """Another program's rows must be set aside and reported, and stay until the end."""
        path = member.until_kept(rows, name)
        member.until_line(path.name)
        self._kept[path] = rows

    def undos(self) -> list[Undo]:
        return [undo for undo in self._undos if time.monotonic() < undo.deadline]

    def check_copies(self) -> None:
        """No fault since has harmed a copy or a file that was set aside."""
        self._read_logs()
        for undo in self.undos():
            assert rows_in(undo.command.file) == undo.loss.rows, undo
        for path, rows in self._kept.items():
            assert rows_in(path) == rows, path

    def _until_logged(self, loss: Loss) -> None:
        known = len(self._undos)

        def is_logged() -> bool:
            self._read_logs()
            return any(undo.loss == loss for undo in self._undos[known:])

        until_equal(is_logged, True, f"a command that undoes {loss}")

    def _read_logs(self) -> None:
        """Every command that a machine offers must restore a version that the model has lost."""
        for member in self.deployment.members:
            for command in member.undo_commands(self._lines_read[member]):
                self._lines_read[member] += 1
                rows = rows_in(command.file)
                assert isinstance(rows, list), f"{command}: {rows}"
                loss = Loss(command.database, rows)
                assert loss in self.model.losses, f"{command} restores {loss}"
                self._undos.append(Undo(loss, command, time.monotonic() + UNDO_SECONDS))
