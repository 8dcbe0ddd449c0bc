"""A dial-out replica works through delay, packet loss, link cuts and kills."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from skips import skip_without

UNSHARE = ["unshare", "--map-root-user", "--net"]


@pytest.mark.slow
def test_a_replica_on_a_bad_network(tmp_path: Path) -> None:
    probe = [*UNSHARE, "ip", "tuntap", "add", "mode", "tun"]
    if not shutil.which("unshare") or subprocess.run(probe, check=False).returncode:
        skip_without("network namespaces, TUN devices and iproute2")
    script = Path(__file__).with_name("bad_network.py")
    subprocess.run([*UNSHARE, sys.executable, script, tmp_path], check=True, timeout=900)
