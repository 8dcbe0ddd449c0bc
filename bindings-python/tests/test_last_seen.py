"""When each device was last seen, its lag and its label. Rust tests cover the passing of time."""

import json
import subprocess
import sys
import time
import urllib.request
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
import quorumlite
from conftest import HANG, Fleet, check, find_free_port, until
from quorumlite import Node, TokenInfo
from test_tokens import SECRET, dial, open_member, refusal

# Longer than a member waits before it logs what it has seen.
BATCH_SECONDS = 2.5


def seen(node: Node, name: str, label: str | None) -> TokenInfo:
    """Wait until the device is listed with this label and without lag."""

    def find() -> TokenInfo:
        return next(token for token in node.tokens() if token.name == name)

    until(lambda: (find().label, find().lag) == (label, 0))
    return find()


def periods_since(start: float) -> int:
    """How many of the periods have begun in which a device gets a further record."""
    return int(time.time() // 300 - start // 300)


def test_every_member_lists_a_device_after_a_new_leader_and_a_restart(tmp_path: Path) -> None:
    addresses = [f"127.0.0.1:{find_free_port()}" for _ in range(3)]

    def start(number: int) -> Node:
        options: dict[str, Any] = {"join": addresses[:1]} if number else {}
        options |= {"node_id": f"n{number}", "listen": addresses[number], "timeout": HANG}
        return stack.enter_context(
            quorumlite.open(tmp_path / f"n{number}", secret=SECRET, **options)
        )

    with ExitStack() as stack:
        members = [start(number) for number in range(3)]
        until(lambda: [member.role for member in members[0].status().members] == ["voter"] * 3)
        token = members[0].issue_token("ann")
        members[0].issue_token("bob")
        began_ms = int(time.time() * 1000)
        with quorumlite.open(tmp_path / "ann", **dial(members[2], token), device_label="2.1"):
            ann = seen(members[0], "ann", "2.1")
        assert began_ms <= (ann.last_seen_at_ms or 0) <= time.time() * 1000

        members[0].transfer_leadership("n1")
        members[2].close()
        members[2] = start(2)
        # A period may begin meanwhile, and its record has a later poll.
        until(lambda: members[0].tokens() == members[1].tokens() == members[2].tokens())
        listed, bob = members[2].tokens()
        assert (listed.label, listed.lag) == ("2.1", 0)
        assert (listed.last_seen_at_ms or 0) >= (ann.last_seen_at_ms or 0)
        assert (bob.last_seen_at_ms, bob.lag, bob.label) == (None, None, None)


def test_a_new_label_shows_and_outlasts_a_restart_and_a_renewal(fleet: Fleet) -> None:
    token = fleet.server.issue_token("ann")
    for label in (None, "2.0"):
        with fleet.device(token=token, device_label=label):
            seen(fleet.server, "ann", label)
    with fleet.offline():
        pass
    fleet.server.issue_token("ann")
    assert fleet.server.tokens()[0].label == "2.0"


def test_polls_cost_no_log_entries(fleet: Fleet) -> None:
    server = fleet.server
    began = time.time()
    with fleet.device(token=server.issue_token("ann"), device_label="1") as device:
        seen(server, "ann", "1")
        before = server.status().last_log_index
        writes, end = 0, time.monotonic() + BATCH_SECONDS
        while writes < 100 or time.monotonic() < end:
            # Each commit answers a poll, and the device sends the next.
            server.execute("INSERT INTO t(v) VALUES (1)")
            writes += 1
            count = device.query_value("SELECT count(*) FROM t", consistency="linearizable")
            assert count == writes
        further = server.status().last_log_index - before - writes
    # The record of a new period may have a lag, whose end is another one.
    assert further <= 2 * periods_since(began)


@pytest.mark.slow
def test_reconnecting_with_new_labels_soon_logs_nothing(fleet: Fleet) -> None:
    token = fleet.server.issue_token("ann")
    before = fleet.server.status().last_log_index
    began = time.time()
    attempts = 0
    while time.time() < began + 8 * BATCH_SECONDS:
        attempts += 1
        with fleet.device(token=token, device_label=str(attempts)) as device:
            device.query("SELECT 1", consistency="linearizable")
    assert 1 <= fleet.server.status().last_log_index - before <= 5 + periods_since(began)


def test_an_idle_cluster_without_connected_devices_logs_nothing(fleet: Fleet) -> None:
    fleet.server.issue_token("ann")
    with fleet.device():
        before = fleet.server.status().last_log_index
        time.sleep(BATCH_SECONDS)
        assert fleet.server.status().last_log_index == before


def test_a_label_is_one_short_line_and_needs_a_token(fleet: Fleet) -> None:
    token = fleet.server.issue_token("ann")
    for label in ("x" * 129, "é" * 65, "two\nlines", "\x1b[2J", "\x9b2J"):
        assert refusal(fleet.device, token=token, device_label=label) == "CONFIG_INVALID", label
    assert refusal(fleet.device, device_label="1") == "CONFIG_INVALID"
    with fleet.device(token=token, device_label="é" * 64):
        assert refusal(fleet.device, token=token, device_label="2") == "CONFIG_IN_USE"
        with fleet.device(token=token):
            seen(fleet.server, "ann", "é" * 64)


def test_the_tool_and_http_show_the_label_as_text(tmp_path: Path) -> None:
    def tool(*flags: str) -> str:
        command = [sys.executable, "-m", "quorumlite", "tokens", *flags, str(tmp_path / "member")]
        return check(subprocess.run(command, capture_output=True, text=True, check=False))

    label = '<b>"2.1"\u202e'
    with open_member(tmp_path / "member", http="127.0.0.1:0") as member:
        options = dial(member, member.issue_token("ann"))
        member.issue_token("bob")
        with quorumlite.open(tmp_path / "ann", **options, device_label=label):
            last_seen_at_ms = seen(member, "ann", label).last_seen_at_ms
        ann, bob = tool().splitlines()
        assert ann.endswith(r' with lag 0, label "<b>\"2.1\"\u{202e}"')
        assert bob.endswith("not seen yet")
        with urllib.request.urlopen(f"{member.status().http_url}/api/tokens") as response:
            over_http = json.load(response)["tokens"]
        for listed, _ in (json.loads(tool("--json")), over_http):
            assert (listed["label"], listed["lag"]) == (label, 0)
            assert listed["last_seen_at_ms"] >= last_seen_at_ms
