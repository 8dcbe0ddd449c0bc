"""The webhook's receiver, which keeps a copy of the rows that it is sent."""

import base64
import contextlib
import http.server
import os
import random
import threading

from standardwebhooks import Webhook

from .checks import Mirror


class Receiver(http.server.ThreadingHTTPServer):
    def __init__(self, host):
        super().__init__((host, 0), Handler)
        self.url = f"http://{host}:{self.server_port}"
        self.secret = "whsec_" + base64.b64encode(os.urandom(32)).decode()
        self.mirror = Mirror()
        self.lock = threading.Lock()
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def handle(self):
        with contextlib.suppress(ConnectionError):  # The sender was killed.
            super().handle()

    def do_POST(self):
        length = int(self.headers["Content-Length"])
        body = self.rfile.read(length)
        if len(body) < length:
            return
        message = Webhook(self.server.secret).verify(body, dict(self.headers))
        with self.server.lock:
            self.server.mirror.receive(self.headers["webhook-id"], message)
        # An occasional error makes the cluster repeat a request that was processed.
        self.send_response_only(500 if random.random() < 0.01 else 200)
        self.send_header("Content-Length", "0")
        self.end_headers()
