"""The first start of a standalone node waits for nobody, so a slow machine must not fail it."""

import sys
from pathlib import Path

import pytest
from conftest import RunPython
from driver_checks import compile_imitation, require


@pytest.mark.skipif(sys.platform != "linux", reason="the imitation needs Linux")
def test_the_first_open_outlasts_its_timeout(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, run_python: RunPython
) -> None:
    require("cc")
    monkeypatch.setenv("LD_PRELOAD", str(compile_imitation("slow_log", tmp_path / "slow_log.so")))
    script = """
        import quorumlite

        with quorumlite.open("node", timeout=0.1) as node:
            node.execute("CREATE TABLE t AS SELECT 7 AS v", timeout=60)
            print(node.query("SELECT v FROM t", timeout=60)[0][0])
    """
    done = run_python(script)
    assert (done.returncode, done.stdout) == (0, "7\n"), done.stderr
