"""The pytest plugin that the tests of the Python package and of the tool both load."""

import os
import subprocess
import sys
import sysconfig
import textwrap
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import quorumlite  # noqa: F401  (for the check of the GIL)
from harness import HANG, RunPython, find_free_port
from machines import Machine

pytest.register_assert_rewrite("driver_checks")


def pytest_configure() -> None:
    """The package leaves the GIL off (make python-test-free-threaded)."""
    if sysconfig.get_config_var("Py_GIL_DISABLED") and sys._is_gil_enabled():
        raise pytest.UsageError("importing quorumlite has turned the GIL on")


@pytest.fixture
def free_port() -> Callable[[], int]:
    """Unused ports."""
    return find_free_port


@pytest.fixture
def run_python(tmp_path: Path) -> RunPython:
    """Run a script in a separate interpreter, so that its exit is tested too."""

    def run(
        script: str, *args: object, options: tuple[str, ...] = (), timeout: float = HANG
    ) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [sys.executable, *options, "-c", textwrap.dedent(script), *map(str, args)],
            cwd=tmp_path,
            env=os.environ | {"PYTHONFAULTHANDLER": "1"},
            capture_output=True,
            text=True,
            timeout=timeout,
            check=False,
        )

    return run


@pytest.fixture
def machines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[Machine]]:
    """Three machines that form a cluster once all have started."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    three = [Machine(tmp_path / name) for name in ("n1", "n2", "n3")]
    for machine in three:
        machine.variables["QUORUMLITE_PEERS"] = ",".join(other.address for other in three)
    yield three
    for machine in three:
        machine.close()
