"""The command line tool that comes with the package, and the nodes that it attaches to."""

import json
import os
import shutil
import signal
import subprocess
import sys
from importlib.metadata import entry_points
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, RunPython, check

TOOL = [sys.executable, "-m", "quorumlite"]
# One command, which overflows the buffer of its output: Ctrl-C at its end would be lost.
READY_AND_BUSY = (
    b"SELECT 'ready' || hex(zeroblob(10000)); "
    b"WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT max(x) FROM c;\n"
)


def tool(*arguments: object) -> subprocess.CompletedProcess[str]:
    command = [*TOOL, *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, timeout=HANG, check=False)


def test_it_attaches_to_the_node_of_an_application(node: quorumlite.Node, tmp_path: Path) -> None:
    assert (
        check(tool("shell", tmp_path / "node", "INSERT INTO t(v) VALUES (7) RETURNING v")) == "7\n"
    )
    assert node.query("SELECT v FROM t")[0][0] == 7
    assert tool("shell", tmp_path / "node", "SELECT nothing").returncode == 1
    assert tool("--no-such-option").returncode == 2
    with quorumlite.open(tmp_path / "closed", socket=False):
        refused = tool("status", "--json", tmp_path / "closed")
    assert (refused.returncode, json.loads(refused.stderr)["error"]["code"]) == (2, "CONFIG_IN_USE")


def test_it_is_installed_as_a_program() -> None:
    (script,) = entry_points(group="console_scripts", name="quorumlite")
    assert script.load().__module__ == "quorumlite.__main__"


@pytest.mark.parametrize(
    ("command", "sent", "status"),
    [("serve", signal.SIGTERM, 0), ("serve", signal.SIGINT, 0), ("shell", signal.SIGINT, 130)],
)
def test_the_tool_handles_signals(tmp_path: Path, command: str, sent: int, status: int) -> None:
    pipe = subprocess.PIPE
    with subprocess.Popen([*TOOL, command, tmp_path], stdin=pipe, stdout=pipe, stderr=pipe) as run:
        assert run.stdin
        assert run.stdout
        assert run.stderr
        os.write(run.stdin.fileno(), READY_AND_BUSY)
        assert b"ready" in os.read(run.stdout.fileno(), 100)
        run.send_signal(sent)
        assert run.wait(HANG) == status
        assert b"Traceback" not in run.stderr.read()


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere the socket is always there")
def test_a_directory_can_be_copied_after_a_crash(run_python: RunPython, tmp_path: Path) -> None:
    script = """
        import os, quorumlite
        node = quorumlite.open("n")
        node.execute("CREATE TABLE t AS SELECT 7")
        os.kill(os.getpid(), 9)
        """
    assert run_python(script).returncode == -9
    shutil.copytree(tmp_path / "n", tmp_path / "copy")
    assert check(tool("shell", tmp_path / "copy", "SELECT * FROM t")) == "7\n"


@pytest.mark.skipif(sys.platform != "linux", reason="looks into /proc")
def test_a_forked_child_keeps_nothing_of_the_socket(run_python: RunPython) -> None:
    script = """
        import contextlib, os, subprocess, sys, quorumlite
        def named():
            lines = [line.split() for line in open("/proc/net/unix")]
            ours = {f"socket:[{l[6]}]" for l in lines if "quorumlite" in "".join(l[7:])}
            found = set()
            for number in os.listdir("/proc/self/fd"):
                with contextlib.suppress(OSError):
                    found.add(os.readlink(f"/proc/self/fd/{number}"))
            return found & ours
        with quorumlite.open("n"):
            command = [sys.executable, "-m", "quorumlite", "shell", "n"]
            with subprocess.Popen(command, stdin=-1, stdout=-1, bufsize=0) as shell:
                shell.stdin.write(b"SELECT 1;\\n")
                shell.stdout.readline()
                assert len(named()) >= 2
                if os.fork() == 0:
                    os._exit(len(named()))
                assert os.wait()[1] == 0
        """
    check(run_python(script, options=("-W", "ignore")))
