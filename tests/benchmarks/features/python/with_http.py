"""`quorumlite serve`, beside plain_server.py. One client keeps a connection to each."""

import json
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import workload as w
from protocol import FOLDER, TOOL, Keys, serve

FEATURES = (
    *("point_read", "join", "scan", "rows", "text_search", "read_transaction"),
    *("write", "transaction", "batch"),
)
HEAD = b"POST %s HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\n"


class Client:
    """It speaks HTTP itself, because `http.client` would take longer than either server."""

    def __init__(self, connection: socket.socket) -> None:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
        self.connection, self.input = connection, connection.makefile("rb")

    def post(self, path: bytes, statements: Sequence[Sequence[object]]) -> list[Any]:
        body = json.dumps(statements).encode()
        self.connection.sendall(HEAD % path + b"Content-Length: %d\r\n\r\n" % len(body) + body)
        results: list[Any] = json.loads(self.read_response())["results"]
        return results

    def read_response(self) -> bytes:
        if not (status := self.input.readline()).startswith(b"HTTP/1.1 200"):
            raise OSError(f"the server answered {status!r}")
        length = None
        while line := self.input.readline().strip().lower():
            if line.startswith(b"content-length:"):
                length = int(line.partition(b":")[2])
        if length is not None:
            return self.input.read(length)
        chunks = []
        while size := int(self.input.readline(), 16):
            chunks.append(self.input.read(size))
            self.input.readline()
        self.input.readline()
        return b"".join(chunks)

    def query(self, *statement: object) -> list[Any]:
        rows: list[Any] = self.post(b"/db/query", [statement])[0].get("values", [])
        return rows

    def point_read(self, keys: Keys) -> int:
        return sum(self.query(w.POINT_READ, key)[0][0] for key in keys)

    def join(self, keys: Keys) -> int:
        return sum(len(self.query(w.JOIN, key % w.AUTHORS + 1)) for key in keys)

    def scan(self, keys: Keys) -> int:
        return sum(self.query(w.SCAN)[0][1] for _ in keys)

    def rows(self, keys: Keys) -> int:
        return sum(row[0] for _ in keys for row in self.query(w.MANY_ROWS))

    def text_search(self, keys: Keys) -> int:
        return sum(len(self.query(w.SEARCH, f"w{key % 1000}")) for key in keys)

    def read_transaction(self, keys: Keys) -> int:
        answers = (self.post(b"/db/query?transaction", [(w.POINT_READ, key)] * 3) for key in keys)
        return sum(result["values"][0][0] for results in answers for result in results)

    def write(self, keys: Keys) -> int:
        answers = (self.post(b"/db/execute", [(w.INSERT, key, w.BODY)]) for key in keys)
        return sum(results[0]["rows_affected"] for results in answers)

    def transaction(self, keys: Keys) -> int:
        check = 0
        for key in keys:
            statements = (w.POINT_READ, key), (w.INSERT, key, w.BODY)
            read, written = self.post(b"/db/request?transaction", statements)
            check += read["values"][0][0] + written["rows_affected"]
        return check

    def batch(self, keys: Keys) -> int:
        statements = [(w.INSERT, *note) for note in w.FEW_NOTES]
        answers = (self.post(b"/db/execute?transaction", statements) for _ in keys)
        return sum(result["rows_affected"] for results in answers for result in results)


def connect(server: subprocess.Popen[bytes], port: int) -> socket.socket:
    while server.poll() is None:
        try:
            return socket.create_connection(("127.0.0.1", port))
        except ConnectionRefusedError:
            time.sleep(0.02)
    raise OSError(f"the server ended with the status {server.returncode}")


@contextmanager
def client_of(command: Callable[[int], Sequence[str | Path]]) -> Iterator[Client]:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with subprocess.Popen(command(port), stdout=subprocess.DEVNULL) as server:
        try:
            with connect(server, port) as connection:
                client = Client(connection)
                with client.input:
                    yield client
        finally:
            server.terminate()


SERVER = Path(__file__).with_name("plain_server.py")
with (
    client_of(lambda port: [sys.executable, SERVER, FOLDER / "plain.db", str(port)]) as plain,
    client_of(lambda port: [TOOL, "serve", FOLDER / "node", "--http", f"127.0.0.1:{port}"]) as ours,
):
    serve(FEATURES, sqlite=plain, quorumlite=ours)
