"""Feeds name the token that has made each change."""

import json
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any, Literal
from urllib.request import urlopen

import pytest
import quorumlite
from conftest import HANG, Fleet
from quorumlite import Commit, Node, dbapi2

INSERT = "INSERT INTO t(v) VALUES (quorumlite_writer())"


def open_device(fleet: Fleet, name: str) -> Node:
    return fleet.device(name, fleet.server.issue_token(name, "write"))


def stored_commits(node: Node, name: str) -> list[Commit]:
    lag = next(feed.lag for feed in node.feeds() if feed.name == name)
    with node.feed(name) as feed:
        return [next(feed) for _ in range(lag)]


def test_each_change_has_its_writer_while_all_write_at_once(fleet: Fleet) -> None:
    server, rounds = fleet.server, 15

    def write(node: Node) -> None:
        for _ in range(rounds):
            node.execute(INSERT)

    def write_with_driver() -> None:
        with closing(dbapi2.connect(server, isolation_level=None, timeout=HANG)) as driver:
            for _ in range(rounds):
                driver.execute(INSERT)

    with ExitStack() as stack, ThreadPoolExecutor(7) as threads:
        nodes = [server, *(stack.enter_context(open_device(fleet, it)) for it in ("ann", "bob"))]
        running = [threads.submit(write, node) for node in nodes * 2]
        running.append(threads.submit(write_with_driver))
        # A batch with several writers may be under way when the feed begins.
        server.create_feed("f", tables=["t"], snapshot=True)
        for future in running:
            future.result(HANG)
        for node in nodes:
            node.execute(INSERT)

    commits = stored_commits(server, "f")
    rows = [(it, change.after) for it in commits for change in it.changes if change.after]
    assert len(rows) == 7 * rounds + 3
    for commit, row in rows:
        assert commit.writer == (None if commit.snapshot else row["v"])
    assert [commit.writer for commit in commits[-3:]] == [None, "ann", "bob"]


def test_a_large_commit_of_an_outbox_keeps_its_writer_through_a_restart(fleet: Fleet) -> None:
    fleet.server.create_feed("all", databases=["main"])
    token = fleet.server.issue_token("ann", "write")
    with fleet.device("ann", token, offline_writes=True) as ann:
        ann.execute_many("INSERT INTO t VALUES (?, zeroblob(400000))", [[n] for n in range(4)])
        ann.outbox.flush()
    with fleet.offline():
        pass
    commits = stored_commits(fleet.server, "all")
    assert [(it.writer, it.last) for it in commits] == [("ann", False)] * 3 + [("ann", True)]


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Node]:
    options = {"listen": "127.0.0.1:0", "secret": Fleet.SECRET, "timeout": HANG}
    with quorumlite.open(tmp_path / "server", http="127.0.0.1:0", **options) as node:
        node.execute("CREATE TABLE t(v)")
        yield node


def write_as_device_and_member(server: Node, dir: Path) -> None:
    token, join = server.issue_token("ann", "write"), [server.status().address]
    with quorumlite.open(dir / "ann", role="learner", join=join, token=token) as ann:
        ann.execute(INSERT)
    server.execute(INSERT)


def test_http_and_the_tool_name_the_writer(server: Node, tmp_path: Path) -> None:
    server.create_feed("f")
    write_as_device_and_member(server, tmp_path)
    url = server.status().http_url
    with urlopen(f"{url}/db/query?q=SELECT+quorumlite_writer()", timeout=HANG) as reply:
        assert json.load(reply)["results"][0]["values"] == [[None]]
    with urlopen(f"{url}/api/feeds/f/changes", timeout=HANG) as stream:
        events = (json.loads(line[5:]) for line in stream if line.startswith(b"data:"))
        assert [next(events)["writer"], next(events)["writer"]] == ["ann", None]

    command = [sys.executable, "-m", "quorumlite", "changes", str(tmp_path / "server")]
    with subprocess.Popen([*command, "--feed", "f"], stdout=subprocess.PIPE) as tool:
        try:
            assert tool.stdout
            lines = [json.loads(tool.stdout.readline()) for _ in range(2)]
        finally:
            tool.terminate()
    assert [line["writer"] for line in lines] == ["ann", None]


@pytest.mark.parametrize("format", ["rqlite", "debezium"])
def test_a_webhook_names_the_writer(
    server: Node, tmp_path: Path, format: Literal["rqlite", "debezium"]
) -> None:
    received: list[dict[str, Any]] = []

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["content-length"])))
            commits = body["payload"] if format == "rqlite" else [it["source"] for it in body]
            received.extend(commits)
            self.send_response_only(204)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Receiver) as receiver:
        receiver.timeout = HANG
        webhook = quorumlite.Webhook(f"http://127.0.0.1:{receiver.server_port}", format=format)
        server.create_feed("f", webhook=webhook)
        write_as_device_and_member(server, tmp_path)
        receiver.handle_request()
        if len(received) == 1:
            receiver.handle_request()
    assert [commit.get("writer", "absent") for commit in received] == ["ann", "absent"]
