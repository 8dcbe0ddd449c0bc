"""How the worker of each interface is started. `make bench` builds them."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from dataset import Dataset
from timing import SIDES
from worker import Command, Worker

HERE = Path(__file__).resolve().parent


@dataclass(frozen=True)
class Interface:
    command: Command
    # If there is one, the worker only knows SQLite. A second one then runs under this command.
    wrapper: Command = ()
    # The seconds that a JIT compiler needs for each feature.
    compiles: float = 0

    @contextmanager
    def start(self, dataset: Dataset) -> Iterator[dict[str, Worker]]:
        """Yield the worker of each side, on new data."""
        with ExitStack() as stack:

            def start_one(command: Command) -> Worker:
                folder = stack.enter_context(dataset.copy(with_node=not self.wrapper))
                worker = Worker(command, folder)
                stack.callback(worker.kill)
                return worker

            first = start_one(self.command)
            second = start_one([*self.wrapper, *self.command]) if self.wrapper else first
            yield dict(zip(SIDES, (first, second), strict=True))
            for worker in {first, second}:
                worker.finish()


def all_interfaces(python: Path, tool: Path, target: Path) -> dict[str, Interface]:
    """`target` is Cargo's build directory."""

    def in_python(name: str) -> Command:
        return [python, HERE / "python" / f"with_{name}.py"]

    run: Command = [tool, "run", "--database", "plain.db", "--database", "databases/", "--"]
    return {
        "python": Interface(in_python("native")),
        "asyncio": Interface(in_python("asyncio")),
        "dbapi2": Interface(in_python("dbapi2")),
        "run": Interface(in_python("sqlite3"), wrapper=run),
        "sqlalchemy": Interface(in_python("sqlalchemy")),
        "django": Interface(in_python("django")),
        "rust": Interface([target / "release/quorumlite-bench", "blocking"]),
        "tokio": Interface([target / "release/quorumlite-bench", "async"]),
        "http": Interface(in_python("http")),
        "tool": Interface(in_python("tool")),
    }
