"""Webhooks, verified by the `standardwebhooks` package while processes are killed."""

import json
import socket
import sqlite3
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, until

SECRET = "whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3"
CHANGES = 100_000
KILLS = 20  # of the leader, and as many of the receiver
ROWS_PER_WRITE = 50
INSERT = "INSERT INTO t VALUES " + ",".join(["(NULL)"] * ROWS_PER_WRITE)

VOTER = """
import sys
import quorumlite

secret, name, listen, *join = sys.argv[1:]
options = {"node_id": name, "listen": listen, "join": join, "credentials": {"shop": secret}}
with quorumlite.open(name, timeout=60, **options):
    print("ready", flush=True)
    sys.stdin.read()
"""

RECEIVER = """
import sqlite3, sys, time
from http.server import BaseHTTPRequestHandler, HTTPServer
from standardwebhooks import Webhook

secret, port = sys.argv[1:]
log = sqlite3.connect("requests.db", isolation_level=None)

class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        Webhook(secret).verify(body, dict(self.headers))
        log.execute("INSERT INTO requests VALUES (?, ?)", (self.headers["webhook-id"], body))
        time.sleep(0.02)  # lets a kill fall between receiving and answering
        self.send_response_only(204)
        self.end_headers()

server = HTTPServer(("127.0.0.1", int(port)), Handler)
print("ready", flush=True)
server.serve_forever()
"""


@pytest.mark.slow
def test_every_change_arrives_in_order_through_kills(
    tmp_path: Path, free_port: Callable[[], int]
) -> None:
    port = free_port()
    addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    commands = {"receiver": [RECEIVER, SECRET, str(port)]}
    for i, address in enumerate(addresses):
        commands[f"n{i}"] = [VOTER, SECRET, f"n{i}", address, *addresses[:i]]

    with ExitStack() as stack:

        def start(name: str) -> subprocess.Popen[bytes]:
            command, pipe = [sys.executable, "-c", *commands[name]], subprocess.PIPE
            process = subprocess.Popen(command, cwd=tmp_path, stdin=pipe, stdout=pipe)
            stack.enter_context(process)
            stack.callback(process.kill)
            assert process.stdout is not None
            assert process.stdout.readline().strip() == b"ready"
            return process

        log = stack.enter_context(closing(sqlite3.connect(tmp_path / "requests.db")))
        log.executescript("PRAGMA journal_mode = WAL; CREATE TABLE requests(id, body)")
        processes = {name: start(name) for name in commands}
        listen = f"127.0.0.1:{free_port()}"
        node = quorumlite.open(
            tmp_path / "writer", listen=listen, join=addresses, role="learner", timeout=HANG
        )
        with node, ThreadPoolExecutor(1) as writer:
            node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY)")
            webhook = quorumlite.Webhook(f"http://127.0.0.1:{port}/", credential="shop")
            node.create_feed("shop", webhook=webhook)

            def kill_during_delivery(name: str) -> None:
                count = "SELECT count(*) FROM requests"
                before = log.execute(count).fetchall()
                share = range(CHANGES // ROWS_PER_WRITE // (2 * KILLS))
                writes = [writer.submit(node.execute, INSERT) for _ in share]
                until(lambda: log.execute(count).fetchall() != before)
                processes[name].kill()
                processes[name].wait()
                processes[name] = start(name)
                for write in writes:
                    write.result()

            for _ in range(KILLS):
                kill_during_delivery("receiver")
                kill_during_delivery(node.wait_for_leader())
            until(lambda: node.feeds()[0].lag == 0)
        requests = log.execute("SELECT id, body FROM requests ORDER BY rowid").fetchall()

    bodies: dict[str, bytes] = {}
    for request_id, body in requests:
        assert bodies.setdefault(request_id, body) == body
    assert len(requests) > len(bodies), "no kill interrupted a delivery"
    commits = [commit for body in bodies.values() for commit in json.loads(body)["payload"]]
    ids = [event["after"]["id"] for commit in commits for event in commit["events"]]
    assert ids == list(range(1, CHANGES + 1))


def test_a_receiver_on_loopback_bypasses_the_proxy(
    tmp_path: Path, free_port: Callable[[], int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HTTP_PROXY", f"http://127.0.0.1:{free_port()}")
    monkeypatch.setenv("NO_PROXY", "")
    with socket.create_server(("127.0.0.1", 0)) as receiver, quorumlite.open(tmp_path) as node:
        node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY)")
        url = f"http://127.0.0.1:{receiver.getsockname()[1]}/changes"
        node.create_feed("shop", webhook=quorumlite.Webhook(url))
        node.execute("INSERT INTO t VALUES (1)")
        receiver.settimeout(HANG)
        with receiver.accept()[0] as connection, connection.makefile("rb") as request:
            assert request.readline() == b"POST /changes HTTP/1.1\r\n"
