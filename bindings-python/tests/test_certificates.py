"""A node reports that its certificate expires, and notices the new one."""

import subprocess
import sys
from pathlib import Path

import pytest
import quorumlite
from authority import Authority
from conftest import HANG, find_free_port
from machines import TOOL, eventually

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="OpenSSL")]

DAY = 24 * 3600


def test_health_warns_of_a_certificate_and_fails_once_it_has_expired(tmp_path: Path) -> None:
    def health(*flags: str) -> tuple[int, str]:
        command = [*TOOL, "health", str(tmp_path / "data"), *flags]
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=HANG)
        return done.returncode, done.stdout + done.stderr

    authority = Authority(tmp_path)
    cert, key = authority.issue("n1", days=10)
    listen = f"127.0.0.1:{find_free_port()}"
    with quorumlite.open(
        tmp_path / "data", listen=listen, ca=authority.ca, cert=cert, key=key
    ) as node:
        assert 9 * DAY < (node.status().certificate_seconds_left or 0) <= 10 * DAY + 1
        code, output = health()
        assert code == 0
        assert f"warning: a certificate in {cert} expires within 1" in output

        authority.issue("n1", days=0)
        eventually(lambda: node.status().certificate_seconds_left == 0)
        code, output = health()
        assert code == 3
        assert f"a certificate in {cert} has expired" in output
        assert health("--ready")[0] == 0
        assert "quorumlite_certificate_remaining_seconds" in node.metrics_text()

        authority.issue("n1", days=90)
        eventually(lambda: node.status().certificate_warning is None)
        code, output = health()
        assert code == 0
        assert "a certificate in" not in output
