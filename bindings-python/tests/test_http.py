"""The option ``http``. The API itself is tested in Rust."""

import json
import subprocess
import sys
import time
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import quorumlite

SERVE = """
import sys, quorumlite
node = quorumlite.open(sys.argv[1], http="127.0.0.1:0")
print(node.status().http_url, flush=True)
sys.stdin.read()
"""


def test_a_request_finishes_while_the_process_exits(tmp_path: Path) -> None:
    command, pipe = [sys.executable, "-c", SERVE, str(tmp_path)], subprocess.PIPE
    body = b'["CREATE TABLE t AS SELECT 7", "SELECT * FROM t"]'
    headers = {"Content-Length": str(len(body)), "Expect": "100-continue"}
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as child:
        assert child.stdin is not None
        assert child.stdout is not None
        address = child.stdout.readline().strip().removeprefix("http://")
        with closing(HTTPConnection(address, timeout=60)) as http:
            http.request("POST", "/db/request", headers=headers)
            assert http.sock.recv(100).startswith(b"HTTP/1.1 100")
            child.stdin.close()
            # Without draining, the process would be gone by then.
            time.sleep(0.3)
            http.send(body)
            assert json.load(http.getresponse())["results"][1]["values"] == [[7]]
    assert child.returncode == 0
    with quorumlite.open(tmp_path) as node:
        assert node.query("SELECT * FROM t")[0][0] == 7
