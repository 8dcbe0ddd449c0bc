"""A server that knows only sqlite3 and files. A request has statements, and may have an upload."""

import base64
import json
import socketserver
import sqlite3
import sys
import time
from http.server import BaseHTTPRequestHandler
from pathlib import Path

from . import ACCOUNTS, describe
from .uploads import Uploads

SCHEMA = """
    CREATE TABLE IF NOT EXISTS shop_account(id INTEGER PRIMARY KEY, balance, note);
    CREATE TABLE IF NOT EXISTS shop_payment(id INTEGER PRIMARY KEY, reference, account_id, amount);
"""


def serve(statements, upload=None):
    if upload:
        data = base64.b64decode(upload["data"])
        uploads.apply(upload["slot"], upload["action"], data, statements)
        return
    with database:
        for statement in statements:
            database.execute(*statement)


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        status, result = 200, {}
        try:
            serve(**request)
        except (sqlite3.Error, OSError) as error:
            status, result = 500, describe(error)
        body = json.dumps(result).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def record_inventory():
    """Saves what this instance has found at its start, outside the machine's disk."""
    inventory = {"machine": machine, "time": time.time()} | uploads.inventory()
    temporary = Path("inventories", f"{inventory['time']:.3f}-{machine}.tmp")
    temporary.write_text(json.dumps(inventory))
    temporary.rename(temporary.with_suffix(".json"))


path, folder, machine, host, port = sys.argv[1:]
with sqlite3.connect(path) as database:
    uploads = Uploads(database, Path(folder))
    record_inventory()
    database.executescript(SCHEMA)
    accounts = [(number + 1,) for number in range(ACCOUNTS)]
    database.executemany("INSERT OR IGNORE INTO shop_account VALUES (?, 0, '')", accounts)
socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer((host, int(port)), Handler).serve_forever()
