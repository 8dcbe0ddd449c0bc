"""Features that are switched off start no thread."""

import sys

import pytest
from conftest import RunPython, check

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")

# The async runtime, and the threads for the log, apply and warnings. Linux cuts the names.
REQUIRED = {"quorumlite", "quorumlite-log", "quorumlite-appl", "quorumlite-logs"}
# It starts only if a write is slow or has to wait.
WRITER = {"quorumlite-writ"}


@pytest.mark.parametrize(
    ("options", "optional"),
    [
        ({}, set()),
        ({"listen": "127.0.0.1:0", "secret": "count the threads"}, set()),
        ({"http": "127.0.0.1:0"}, {"quorumlite-http"}),
    ],
    ids=["standalone", "member", "http"],
)
def test_only_enabled_features_start_threads(
    run_python: RunPython, options: dict[str, str], optional: set[str]
) -> None:
    script = f"""
        import contextlib, os, pathlib, quorumlite, time

        assert len(os.listdir("/proc/self/task")) == 1, "the import started a thread"
        with quorumlite.open("data", **{options}) as node:
            node.execute("CREATE TABLE t AS SELECT 1")
            node.query("SELECT * FROM t")
            time.sleep(0.5)  # Let background tasks start.
            for task in pathlib.Path("/proc/self/task").iterdir():
                if int(task.name) != os.getpid():
                    with contextlib.suppress(OSError):  # The thread has ended.
                        print((task / "comm").read_text(), end="")
    """
    assert set(check(run_python(script)).splitlines()) - WRITER == REQUIRED | optional
