"""Runs the examples of the top-level README."""

from __future__ import annotations

import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, cast

import pytest
import quorumlite
from conftest import until

README = Path(__file__).resolve().parents[2] / "README.md"


def blocks() -> tuple[str, str, str, str]:
    """The quick start, opening three nodes, using any of them, and a transaction."""
    first, opens, calls, transaction = re.findall(
        r"^```python\n(.*?)^```$", README.read_text("utf-8"), re.M | re.S
    )
    return first, opens, calls, transaction


def test_quick_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    names: dict[str, object] = {}
    exec(blocks()[0] + "node.close()", names)
    assert capsys.readouterr().out == "1\n"


def test_cluster(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, free_port: Callable[[], int]
) -> None:
    monkeypatch.chdir(tmp_path)
    _, opens, calls, transaction = blocks()
    for port in ("7001", "7002", "7003"):
        opens = opens.replace(port, str(free_port()))

    def start(i: int) -> quorumlite.Node:
        names: dict[str, Any] = {"i": i}
        exec(opens, names)
        return cast("quorumlite.Node", names["node"])

    # Open concurrently: each waits for the others.
    with ThreadPoolExecutor(3) as pool:
        nodes = list(pool.map(start, (1, 2, 3)))
    try:
        for count, node in enumerate(nodes, start=1):
            exec(calls, {"node": node})
            rows = node.query("SELECT name FROM t ORDER BY id", consistency="linearizable")
            assert [name for (name,) in rows] == ["bob", "eve"] * count
        exec(transaction, {"node": nodes[1]})
        rows = nodes[1].query("SELECT name FROM t ORDER BY id")
        assert [name for (name,) in rows] == ["one of 3", "eve"] * 3
        # Mostly n1, but a pause of the process is reason enough for an election.
        agreed = [{"n1"}, {"n2"}, {"n3"}]
        until(lambda: {node.wait_for_leader() for node in nodes} in agreed)
    finally:
        for node in nodes:
            node.close()
