"""A node reports that its certificate expires, and notices the new one."""

import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import quorumlite
from authority import Authority
from conftest import HANG, find_free_port
from machines import TOOL, eventually
from problems import problem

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
        eventually(lambda: problem(node.status(), "CERTIFICATE_EXPIRY") is None)
        code, output = health()
        assert code == 0
        assert "a certificate in" not in output


@pytest.mark.parametrize("has_peer_certificate", [False, True])
def test_the_certificate_for_https_is_watched(tmp_path: Path, has_peer_certificate: bool) -> None:
    authority = Authority(tmp_path)
    cert, key = authority.issue("web", days=10)
    options: dict[str, Any] = {"http": "127.0.0.1:0", "http_cert": cert, "http_key": key}
    if has_peer_certificate:
        options |= dict(zip(["cert", "key"], authority.issue("n1", days=60), strict=True))
        options |= {"ca": authority.ca, "listen": f"127.0.0.1:{find_free_port()}"}
    with quorumlite.open(tmp_path / "data", **options) as node:
        assert 9 * DAY < (node.status().certificate_seconds_left or 0) <= 10 * DAY + 1
        assert f"{cert} expires within 1" in str(problem(node.status(), "CERTIFICATE_EXPIRY"))

        authority.issue("web", days=0)
        eventually(lambda: node.status().certificate_seconds_left == 0)
        command = [*TOOL, "health", str(tmp_path / "data")]
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=HANG)
        assert done.returncode == 3
        assert f"{cert} has expired, so HTTPS clients" in done.stdout + done.stderr

        authority.issue("web", days=90)
        eventually(lambda: problem(node.status(), "CERTIFICATE_EXPIRY") is None)
        days = round((node.status().certificate_seconds_left or 0) / DAY)
        assert days == (60 if has_peer_certificate else 90)
