"""Without credentials, a node's ports on loopback are only for its own user and root."""

import os
import socket
import subprocess
import sys
import tempfile
import textwrap
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
import quorumlite
from conftest import HANG, find_free_port
from skips import require_root

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it changes the user of a process")

NOBODY, OTHER = 65534, 54321
# The interpreter's files may be only for root, so everything is imported first.
PRELUDE = """
import encodings.idna, http.client, os, socket, sys, quorumlite
quorumlite.open(":memory:").close()
os.setgid({user}); os.setuid({user})
"""
SERVER = """
    with quorumlite.open("server", **{options}) as node:
        node.execute("CREATE TABLE t AS SELECT 'private' AS v")
        print("ready", flush=True)
        sys.stdin.read()
"""
HTTP_CLIENT = """
    connection = http.client.HTTPConnection({host!r}, {port})
    connection.request("GET", "/db/query?q=SELECT+v+FROM+t", headers={{"Host": "localhost"}})
    response = connection.getresponse()
    print(response.status, b"private" in response.read())
"""
REPLICA = """
    try:
        with quorumlite.open("replica", role="learner", **{options}) as node:
            print(node.query("SELECT v FROM t", consistency="linearizable")[0][0])
    except quorumlite.Error as error:
        print(error.code)
"""

type Start = Callable[..., str]


@pytest.fixture
def start() -> Iterator[Start]:
    """Starts a script as a user, and returns its first line. It runs until its input closes."""
    require_root()
    with ExitStack() as cleanup:

        def start(user: int, script: str, **values: object) -> str:
            home = cleanup.enter_context(tempfile.TemporaryDirectory(dir="/tmp"))
            os.chown(home, user, user)
            text = PRELUDE.format(user=user) + textwrap.dedent(script).format(**values)
            pipe = subprocess.PIPE
            child = subprocess.Popen(
                [sys.executable, "-c", text], cwd=home, stdin=pipe, stdout=pipe
            )
            cleanup.enter_context(child)
            assert child.stdout
            return child.stdout.readline().decode().strip()

        yield start


def address() -> str:
    return f"127.0.0.1:{find_free_port()}"


@pytest.mark.parametrize(
    ("bound", "dialled"),
    [("127.0.0.1", "127.0.0.1"), ("127.0.0.1", "::ffff:127.0.0.1"), ("[::1]", "::1")],
)
def test_http_admits_only_its_own_user_and_root(start: Start, bound: str, dialled: str) -> None:
    if ":" in dialled and not Path("/proc/net/if_inet6").exists():
        pytest.skip("this machine has no IPv6")
    port = find_free_port()
    assert start(NOBODY, SERVER, options={"http": f"{bound}:{port}"}) == "ready"
    for user, answer in [(OTHER, "403 False"), (NOBODY, "200 True"), (0, "200 True")]:
        assert start(user, HTTP_CLIENT, host=dialled, port=port) == answer


def test_http_allow_anonymous_admits_anyone(start: Start) -> None:
    port = find_free_port()
    start(0, SERVER, options={"http": f"127.0.0.1:{port}", "http_allow_anonymous": True})
    assert start(OTHER, HTTP_CLIENT, host="127.0.0.1", port=port) == "200 True"


def test_a_client_that_closes_at_once_does_not_pass_for_root(start: Start, tmp_path: Path) -> None:
    port = find_free_port()
    hasty = r"""
        request = b'POST /db/execute HTTP/1.1\r\nHost: localhost\r\nContent-Length: 16\r\n\r\n'
        for _ in range(100):
            with socket.create_connection(("127.0.0.1", {port})) as client:
                client.sendall(request + b'["DROP TABLE t"]')
        print("sent")
    """
    with quorumlite.open(tmp_path, http=f"127.0.0.1:{port}") as node:
        node.execute("CREATE TABLE t(v)")
        assert start(OTHER, hasty, port=port) == "sent"
        # Connections are accepted in order.
        urllib.request.urlopen(f"http://127.0.0.1:{port}/readyz", timeout=HANG).close()
        node.execute("INSERT INTO t VALUES (1)")


@pytest.mark.parametrize("listens", [False, True])
def test_listen_admits_only_its_own_user(start: Start, listens: bool) -> None:
    server = address()
    assert start(NOBODY, SERVER, options={"listen": server}) == "ready"
    for user, answer in [(OTHER, "FORBIDDEN_CREDENTIALS"), (NOBODY, "private")]:
        # With `insecure`, only the server checks.
        options = {"join": [server], "insecure": True, "listen": address() if listens else None}
        assert start(user, REPLICA, options=options) == answer


@pytest.mark.parametrize(
    "credentials",
    [{"insecure": True}, {"secret": "a secret for tests"}],
    ids=["insecure", "secret"],
)
def test_an_option_admits_other_users(start: Start, credentials: dict[str, Any]) -> None:
    server = address()
    assert start(NOBODY, SERVER, options={"listen": server, **credentials}) == "ready"
    assert start(OTHER, REPLICA, options={"join": [server], **credentials}) == "private"


def test_a_node_sends_nothing_to_the_listener_of_another_user(start: Start, tmp_path: Path) -> None:
    port, report = find_free_port(), socket.create_server(("127.0.0.1", 0))
    listener = """
        with socket.create_server(("127.0.0.1", {port})) as server:
            print("ready", flush=True)
            received = server.accept()[0].recv(100)
        socket.create_connection({report}).sendall(b"received " + received)
    """
    with report:
        assert start(OTHER, listener, port=port, report=report.getsockname()) == "ready"
        with pytest.raises(quorumlite.ForbiddenError, match="another user"):
            quorumlite.open(tmp_path, listen=address(), join=[f"127.0.0.1:{port}"])
        with report.accept()[0] as connection:
            assert connection.recv(200) == b"received "
