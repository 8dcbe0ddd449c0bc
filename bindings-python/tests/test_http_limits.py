"""What HTTP clients can take from the process that embeds the node."""

import json
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc and ulimit")

# Answers each line of its input with the result of a transaction on that database.
SERVE = """
import resource, sys, quorumlite
resource.setrlimit(resource.RLIMIT_NOFILE, (1024, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
with quorumlite.open(sys.argv[1], http="127.0.0.1:0") as node:
    node.execute("CREATE TABLE t(a)")
    for number in range(int(sys.argv[2])):
        node.create_database(f"d{number}").execute("CREATE TABLE t(a)")
    print(node.status().http_url.removeprefix("http://"), flush=True)
    for name in sys.stdin:
        try:
            with node.database(name.strip()).transaction(timeout=2) as tx:
                print(tx.execute("INSERT INTO t VALUES (1)").rows_affected, flush=True)
        except quorumlite.Error as error:
            print(error.code, flush=True)
"""


@contextmanager
def serve(folder: Path, databases: int = 0) -> Iterator[tuple[subprocess.Popen[str], str]]:
    command, pipe = [sys.executable, "-c", SERVE, str(folder), str(databases)], subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as child:
        assert child.stdout is not None
        yield child, child.stdout.readline().strip()


def post(address: str, path: str, body: str) -> tuple[int, Any]:
    with closing(HTTPConnection(address, timeout=120)) as http:
        http.request("POST", path, body)
        response = http.getresponse()
        text = response.read().decode()
        return response.status, json.loads(text) if response.status == 200 else text


def peak_mib(pid: int) -> int:
    found = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    assert found
    return int(found[1]) >> 10


def repeated(item: str, size: int = 30_000_000) -> str:
    return ",".join([item] * (size // (len(item) + 1)))


def names() -> str:
    return ",".join(f'"{number}":""' for number in range(2_300_000))


BODIES: dict[str, Callable[[], str]] = {
    "values": lambda: f'[["SELECT ?",{repeated("0")}]]',
    "values of many statements": lambda: f"[{repeated(json.dumps(['SELECT ?', *[0] * 999]))}]",
    "parameters": lambda: f'[["SELECT {repeated("?", 14_000_000)}",{repeated("0", 14_000_000)}]]',
    "names": lambda: f'[["SELECT :a",{{{names()}}}]]',
    "statements": lambda: f"[{repeated(json.dumps(''))}]",
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", BODIES)
def test_a_body_of_countless_parts_is_refused_with_little_memory(tmp_path: Path, kind: str) -> None:
    with serve(tmp_path) as (child, address):
        before = peak_mib(child.pid)
        status, message = post(address, "/db/request?exact", BODIES[kind]())
        assert status == 400
        assert message.startswith("the request has ")
        assert peak_mib(child.pid) - before < 150


@pytest.mark.slow
def test_many_values_are_accepted_if_they_have_parameters(tmp_path: Path) -> None:
    insert = "INSERT INTO t VALUES " + ",".join(["(?)"] * 1000) + ";"
    elements = [[insert * 40, *range(40_000)], *[[insert, *range(1000)]] * 260]
    with serve(tmp_path) as (_, address):
        status, reply = post(address, "/db/request", json.dumps([*elements, ["SELECT ?", 1, 2]]))
        assert status == 200
        assert "error" in reply["results"][-1]
        _, reply = post(address, "/db/query", '["SELECT count(*) FROM t"]')
        assert reply["results"][0]["values"] == [[300_000]]


@pytest.mark.slow
@pytest.mark.parametrize("databases", [0, 60])
def test_slow_readers_leave_room_for_the_application(tmp_path: Path, databases: int) -> None:
    endless = "WITH RECURSIVE s(i) AS (VALUES (1) UNION ALL SELECT 1 FROM s) "
    body = json.dumps([endless + "SELECT hex(zeroblob(20000)) FROM s"])
    chosen = [f"d{number}" for number in range(databases)] or ["main"]
    with serve(tmp_path, databases) as (child, address), ExitStack() as readers:
        assert child.stdin is not None
        assert child.stdout is not None
        clients = []
        for number in range(200):
            http = readers.enter_context(closing(HTTPConnection(address, timeout=120)))
            # No reader uses the last of several databases.
            name = chosen[number % max(databases - 1, 1)]
            http.request("POST", f"/db/query?db={name}&timeout=5s", body)
            clients.append(http)
        responses = [readers.enter_context(http.getresponse()) for http in clients]
        print(chosen[-1], file=child.stdin, flush=True)
        assert child.stdout.readline() == "1\n"
        assert {response.status for response in responses} == {200, 503}
