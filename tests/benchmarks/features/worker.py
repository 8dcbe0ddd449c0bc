"""Talks to a worker, which is the program that times one interface.

It is started as `WORKER FOLDER`. The folder has `plain.db`, the closed data directory `node` with
the same data, and `workload.json` with the number of `rows` and the `sql` of dataset.py. The worker
opens both with their defaults, except that SQLite uses WAL and `synchronous=FULL`, and prints the
JSON list of its features.

For each input line `FEATURE SIDE COUNT SEED` it then does the feature COUNT times on the side
`sqlite` or `quorumlite`, and prints `SECONDS CHECK`. The i-th key is
`(SEED + i * 7919) % rows + 1`, and there are a tenth as many authors. CHECK is an integer derived
from the results, on which both sides must agree. The worker ends when its input does.
"""

import json
import os
import signal
import subprocess
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

# Seconds after which a silent worker is killed.
PATIENCE = 180

type Command = Sequence[str | Path]


class WorkerError(Exception):
    """A worker has ended, hangs, or gave a wrong answer."""


class Worker:
    def __init__(self, command: Command, folder: Path) -> None:
        environment = dict(os.environ)
        # Or each new Python process would compile the package again.
        environment.pop("PYTHONDONTWRITEBYTECODE", None)
        self.folder, self.log = folder, folder / "worker.log"
        try:
            with self.log.open("wb") as log:
                self.process = subprocess.Popen(
                    [*command, folder],
                    cwd=folder,
                    env=environment,
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    stderr=log,
                    text=True,
                    process_group=0,
                )
        except OSError as error:
            raise WorkerError(str(error)) from error

    def features(self) -> list[str]:
        """Wait until the worker is ready."""
        line = self._read_line()
        try:
            return list(json.loads(line))
        except ValueError, TypeError:
            raise WorkerError(f"the worker printed {line!r} instead of its features") from None

    def time(self, feature: str, side: str, count: int, seed: int) -> tuple[float, int]:
        """Return the seconds of all `count` operations, and their check."""
        # A worker that has ended is reported by the read.
        with suppress(BrokenPipeError):
            print(feature, side, count, seed, file=self.process.stdin, flush=True)
        line = self._read_line()
        try:
            seconds, check = line.split()
            return float(seconds), int(check)
        except ValueError:
            raise WorkerError(f"the worker printed {line!r} instead of a time") from None

    def finish(self) -> None:
        with self._watchdog():
            self.process.communicate()
        if self.process.returncode:
            raise self._ended()

    def kill(self) -> None:
        """End the worker with the servers and programs that it has started."""
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def _read_line(self) -> str:
        assert self.process.stdout is not None
        with self._watchdog():
            if line := self.process.stdout.readline():
                return line.strip()
            raise self._ended()

    def _ended(self) -> WorkerError:
        summary = f"the worker ended with the status {self.process.wait()}"
        last_lines = self.log.read_text(errors="replace").splitlines()[-20:]
        return WorkerError("\n    ".join([summary, *last_lines]))

    @contextmanager
    def _watchdog(self) -> Iterator[None]:
        timer = threading.Timer(PATIENCE, self.kill)
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
