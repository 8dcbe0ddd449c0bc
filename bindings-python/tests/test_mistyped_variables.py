"""A mistyped `QUORUMLITE_*` variable stops every command, and the library if it reads that one."""

import subprocess
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG
from machines import TOOL


def tool(*arguments: object) -> subprocess.CompletedProcess[str]:
    command = [*TOOL, *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, timeout=HANG, check=False)


@pytest.mark.parametrize(
    ("command", "name"),
    [
        ("serve", "QUORUMLITE_PEER"),
        ("serve", "QUORUMLITE_BACKUPS_KEY"),
        ("serve", "QUORUMLITE_ACCEPTED_SECRETS"),
        ("serve", "QUORUMLITE_OPTIMISE_INTERVAL"),
        ("dump", "QUORUMLITE_ENCRYPTION_KEY"),
        ("status", "QUORUM_LITE_SECRET"),
        ("health", "QUORUMLITE_DIRS"),
    ],
)
def test_every_command_refuses_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str, name: str
) -> None:
    monkeypatch.setenv(name, "hunter2")
    refused = tool(command, tmp_path / "data")
    assert (refused.returncode, f"{name} is not an option" in refused.stderr) == (2, True)
    assert "hunter2" not in refused.stderr
    assert not (tmp_path / "data").exists()


def test_the_variables_of_others_are_allowed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    injected = ["SERVICE_HOST", "SERVICE_PORT_PEER", "HTTP_PORT", "PEERS_PORT_7001_TCP_ADDR"]
    for name in [*injected, "VERSION", "DATA_DIR"]:
        monkeypatch.setenv(f"QUORUMLITE_{name}", "1")
    assert tool("shell", tmp_path / "data", "SELECT 1").returncode == 0


def test_the_library_refuses_only_what_it_would_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORUMLITE_PEER", "a variable of the application")
    quorumlite.open(":memory:").close()
    monkeypatch.setenv("QUORUMLITE_CONSISTANCY", "linearizable")
    with pytest.raises(quorumlite.ConfigError, match="mean QUORUMLITE_CONSISTENCY"):
        quorumlite.open(":memory:")
