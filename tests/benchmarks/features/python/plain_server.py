"""The least that an HTTP server over `sqlite3` can do: plain_server.py FILE PORT.

It serves one connection at a time, reads no header but the length, and checks nothing. The
statements of a request are one transaction, and the results have the shape of ours.
"""

import json
import socketserver
import sqlite3
import sys
from typing import Any

db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.execute("PRAGMA synchronous = FULL")


def run(statement: list[Any]) -> dict[str, object]:
    cursor = db.execute(statement[0], statement[1:])
    if cursor.description is None:
        return {"last_insert_id": cursor.lastrowid, "rows_affected": cursor.rowcount}
    return {"columns": [column[0] for column in cursor.description], "values": cursor.fetchall()}


def run_all(statements: list[list[Any]]) -> list[dict[str, object]]:
    if len(statements) == 1:
        return [run(statements[0])]
    with db:
        db.execute("BEGIN")
        return [run(statement) for statement in statements]


class Handler(socketserver.StreamRequestHandler):
    disable_nagle_algorithm = True

    def handle(self) -> None:
        length = 0
        for line in self.rfile:
            if line.startswith(b"Content-Length:"):
                length = int(line.partition(b":")[2])
            elif line == b"\r\n":
                results = run_all(json.loads(self.rfile.read(length)))
                body = json.dumps({"results": results}).encode()
                self.wfile.write(
                    b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body) + body
                )


socketserver.TCPServer(("127.0.0.1", int(sys.argv[2])), Handler).serve_forever()
