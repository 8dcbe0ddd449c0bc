"""To-do lists with a database for each user. They keep updating when a server is killed.

    pip install quorumlite
    python todo.py 1          # and 2, and 3, each in its own terminal

Open http://127.0.0.1:8001 and http://127.0.0.1:8002 side by side. Each page names the leader: kill
that process and keep typing. Start it again, and it catches up. Add ?user=bob to the address for
another user's list. A real application would take the name from its login.

Each browser has a live query, whose results arrive as server-sent events. If its server dies, it
moves to the next one and resends unanswered writes, which idempotency keys make safe.
"""

import json
import os
import sys
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from urllib.parse import parse_qs, urlsplit

import quorumlite

HTTP = int(os.environ.get("HTTP_PORT", "8000"))
RAFT = int(os.environ.get("RAFT_PORT", "7100"))
SERVERS = [f"http://127.0.0.1:{HTTP + number}" for number in (1, 2, 3)]
PEERS = [f"127.0.0.1:{RAFT + number}" for number in (1, 2, 3)]
PAGE = Path(__file__).with_suffix(".html").read_text("utf-8")

MIGRATIONS = Path(__file__).with_name("todo_migrations")

WRITES = {
    "/add": "INSERT INTO todo(id, text) VALUES (uuid7(), :text)",
    "/check": "UPDATE todo SET done = :done WHERE id = :id",
    "/remove": "DELETE FROM todo WHERE id = :id",
}


class Handler(BaseHTTPRequestHandler):
    """Serves one request, on its own thread."""

    node: quorumlite.Node

    def database(self) -> quorumlite.Database:
        """The database of the request's user. Their first visit creates it."""
        name = "users/" + parse_qs(urlsplit(self.path).query).get("user", ["ann"])[0]
        with suppress(quorumlite.ConfigError):
            return self.node.database(name)
        try:
            return self.node.create_database(name, MIGRATIONS)
        except quorumlite.ConfigError as error:
            if error.code != "CONFIG_EXISTS":
                raise
            return self.node.database(name)  # Another request was quicker.

    def do_GET(self) -> None:
        if (path := urlsplit(self.path).path) == "/":
            self.respond(200, "text/html", PAGE.replace("$SERVERS", json.dumps(SERVERS)))
        elif path == "/events":
            with suppress(ConnectionError, quorumlite.ClosedError):
                self.stream_todos()
        else:
            self.respond(404)

    def stream_todos(self) -> None:
        """Send the list now and after each change, until the browser disconnects."""
        with self.database().watch("SELECT id, text, done FROM todo ORDER BY rowid") as watch:
            self.respond(200, "text/event-stream")
            while True:
                if (rows := watch.next(timeout=1)) is not None:
                    self.send_event("todos", [dict(row) for row in rows])
                # This write also detects a closed connection.
                status = self.node.status()
                self.send_event("status", {"server": status.node_id, "leader": status.leader_id})

    def do_POST(self) -> None:
        path, key = urlsplit(self.path).path, self.headers["Idempotency-Key"]
        try:
            params = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            if path not in WRITES or not key:
                raise ValueError(f"expected one of {list(WRITES)} and an Idempotency-Key header")
            self.database().execute(WRITES[path], params, key=key)
        except quorumlite.UnavailableError, quorumlite.TimeoutError, quorumlite.ClosedError:
            self.respond(503)
        except (quorumlite.Error, OverflowError, TypeError, ValueError) as error:
            self.respond(400, body=str(error))
        else:
            self.respond(204)

    def do_OPTIONS(self) -> None:
        self.respond(204)

    def respond(self, status: int, content_type: str = "text/plain", body: str = "") -> None:
        self.send_response(status)
        self.send_header("Content-Type", f"{content_type}; charset=utf-8")
        self.send_header("Cache-Control", "no-store")
        # A page from one server may use the other two.
        origin = self.headers.get("Origin", "")
        if origin.replace("localhost", "127.0.0.1") in SERVERS:
            self.send_header("Access-Control-Allow-Origin", origin)
            self.send_header("Access-Control-Allow-Headers", "Idempotency-Key")
        self.end_headers()
        if body:
            self.wfile.write(body.encode())

    def send_event(self, name: str, data: object) -> None:
        self.wfile.write(f"event: {name}\ndata: {json.dumps(data)}\n\n".encode())


class Server(ThreadingTCPServer):
    """Unlike HTTPServer, this does not look up its own name, which takes 35 s on some Macs."""

    allow_reuse_address = True
    daemon_threads = True


def main(number: int) -> None:
    print("waiting for the other servers", flush=True)
    with quorumlite.open(
        Path("data") / f"todo{number}",
        node_id=f"n{number}",
        listen=PEERS[number - 1],
        peers=PEERS,
        secret=os.environ.get("SECRET"),
    ) as node:
        node.migrate_databases("users/*", MIGRATIONS)
        Handler.node = node
        with Server(("127.0.0.1", HTTP + number), Handler) as server:
            print(f"n{number} (process {os.getpid()}) serves {SERVERS[number - 1]}", flush=True)
            server.serve_forever()


if __name__ == "__main__":
    if sys.argv[1:] not in (["1"], ["2"], ["3"]):
        sys.exit(__doc__)
    with suppress(KeyboardInterrupt):
        main(int(sys.argv[1]))
