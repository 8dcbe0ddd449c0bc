"""Memory and file descriptors do not leak, however often one opens, closes and calls."""

import subprocess
import sys
from pathlib import Path

import pytest


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
@pytest.mark.slow
def test_memory_and_descriptors_do_not_leak() -> None:
    program = Path(__file__).with_name("leaks.py")
    result = subprocess.run(
        [sys.executable, str(program), "500", "20000"],
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
