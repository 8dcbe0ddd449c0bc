"""A server that knows only sqlite3. Each request is the list of statements of one transaction."""

import json
import socketserver
import sqlite3
import sys
from http.server import BaseHTTPRequestHandler

from . import ACCOUNTS, describe

SCHEMA = """
    CREATE TABLE IF NOT EXISTS shop_account(id INTEGER PRIMARY KEY, balance, note);
    CREATE TABLE IF NOT EXISTS shop_payment(id INTEGER PRIMARY KEY, reference, account_id, amount);
"""


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        statements = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        status, result = 200, {}
        try:
            with database:
                for statement in statements:
                    database.execute(*statement)
        except sqlite3.Error as error:
            status, result = 500, describe(error)
        body = json.dumps(result).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


path, host, port = sys.argv[1:]
with sqlite3.connect(path) as database:
    database.executescript(SCHEMA)
    accounts = [(number + 1,) for number in range(ACCOUNTS)]
    database.executemany("INSERT OR IGNORE INTO shop_account VALUES (?, 0, '')", accounts)
socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer((host, int(port)), Handler).serve_forever()
