"""Starts the worker of each interface, and runs its features. `make bench` builds the workers."""

import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from dataset import Dataset, read_into_memory
from plan import Plan
from timing import SIDES, Timing, measure
from worker import Command, Worker, WorkerError

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]


@dataclass(frozen=True)
class Interface:
    command: Command
    # If there is one, the worker only knows SQLite. A second one then runs under this command.
    wrapper: Command = ()

    def measure(self, dataset: Dataset, plan: Plan) -> Iterator[tuple[str, Timing | WorkerError]]:
        """Yield each feature with its outcome. After a failure, a new worker continues."""
        tried: set[str] = set()
        while True:
            feature = None
            try:
                with self._start(dataset) as workers:
                    offered, *_ = [worker.features() for worker in set(workers.values())]
                    for worker in set(workers.values()):
                        read_into_memory(worker.folder)
                    for feature in offered:
                        if feature not in tried and (effort := plan.effort(feature)):
                            tried.add(feature)
                            yield feature, measure(workers, feature, effort)
                    feature = None
                return
            except WorkerError as error:
                yield feature or "opening or closing", error
                if feature is None:
                    return

    @contextmanager
    def _start(self, dataset: Dataset) -> Iterator[dict[str, Worker]]:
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


def java_worker(target: Path) -> Command:
    built = HERE / "jvm/target"
    class_path = [str(built / "classes"), str(ROOT / "bindings-uniffi/jdbc/target/classes")]
    # A worker that is not built fails when it is started, and no other one does.
    with suppress(FileNotFoundError):
        class_path.append((built / "class-path").read_text().strip())
    library = (
        target / f"release/libquorumlite_uniffi.{'dylib' if sys.platform == 'darwin' else 'so'}"
    )
    options = "--enable-native-access=ALL-UNNAMED", f"-Dquorumlite.library={library}"
    return ["java", *options, "-cp", ":".join(class_path), "WorkerKt"]


def all_interfaces(python: Path, tool: Path, target: Path) -> dict[str, Interface]:
    """`target` is Cargo's build directory."""

    def in_python(name: str) -> Command:
        return [python, HERE / "python" / f"with_{name}.py"]

    run: Command = [tool, "run", "--database", "plain.db", "--database", "databases/", "--"]
    java = java_worker(target)
    toolchain = ROOT / "bindings-uniffi/swift/toolchain.sh"
    swift: Command = ["env", f"CARGO_TARGET_DIR={target}", toolchain, "run"]
    return {
        "python": Interface(in_python("native")),
        "asyncio": Interface(in_python("asyncio")),
        "dbapi2": Interface(in_python("dbapi2")),
        "run": Interface(in_python("sqlite3"), wrapper=run),
        "sqlalchemy": Interface(in_python("sqlalchemy")),
        "django": Interface(in_python("django")),
        "node": Interface(["node", HERE / "node/worker.mjs"]),
        "compat": Interface(["node", HERE / "node/worker.mjs", "compat"]),
        "kotlin": Interface([*java, "kotlin"]),
        "jdbc": Interface([*java, "jdbc"]),
        "swift": Interface([*swift, target / "swift/benchmarks/release/Worker"]),
        "rust": Interface([target / "release/quorumlite-bench", "blocking"]),
        "tokio": Interface([target / "release/quorumlite-bench", "async"]),
        "http": Interface(in_python("http")),
        "tool": Interface(in_python("tool")),
    }
