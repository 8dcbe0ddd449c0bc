"""Bluesky's personal data server: a database for each account, created and moved at run time."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from ..application import PASSWORD, Application, basic_authorization
from ..packages import Npm

API, COLLECTION = "/xrpc/com.atproto", "app.bsky.feed.post"


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


class Directory(BaseHTTPRequestHandler):
    """Stands for the public directory in which the server registers each new identity."""

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


class Pds(Application):
    title = "Bluesky PDS"
    language = "Node.js"
    instances = "No"
    packages = (Npm("@atproto/pds@0.7.3"),)
    command = "node server.js"
    databases = ("data/",)
    files = ("data", "blobs")
    ready = "/xrpc/_health"

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.directory = ThreadingHTTPServer(("127.0.0.1", 0), Directory)
        threading.Thread(target=self.directory.serve_forever, daemon=True).start()
        self.accounts, self.current = set(), {}

    def configure(self, folder, port):
        (folder / "server.js").write_text('import { PDS } from "@atproto/pds";\nawait PDS.run();\n')
        return {
            "PDS_HOSTNAME": "pds.test",
            "PDS_PORT": str(port),
            "PDS_DATA_DIRECTORY": str(folder / "data"),
            "PDS_BLOBSTORE_DISK_LOCATION": str(folder / "blobs"),
            "PDS_DID_PLC_URL": f"http://127.0.0.1:{self.directory.server_port}",
            "PDS_PLC_ROTATION_KEY_K256_PRIVATE_KEY_HEX": "01" * 32,
            "PDS_JWT_SECRET": PASSWORD,
            "PDS_ADMIN_PASSWORD": PASSWORD,
            "PDS_INVITE_REQUIRED": "false",
            "PDS_DEV_MODE": "true",
            "LOG_ENABLED": "true",
            "LOG_LEVEL": "error",
        }

    def create_account(self, name):
        user = {"handle": f"{name}.pds.test", "email": f"{name}@example.com", "password": PASSWORD}
        # The server refuses this request from a client that is logged in.
        account = self.request(f"{API}.server.createAccount", user, headers={"Authorization": ""})
        return account["did"], account["accessJwt"]

    def set_up(self):
        self.create_account("annabel")
        self.log_in()

    def log_in(self):
        user = {"identifier": "annabel.pds.test", "password": PASSWORD}
        self.credentials = bearer(self.request(f"{API}.server.createSession", user)["accessJwt"])

    def is_logged_in(self):
        return self.request(f"{API}.server.getSession")["handle"] == "annabel.pds.test"

    def create_record(self, account, collection, record):
        did, token = account
        body = {"repo": did, "collection": collection, "record": record | {"$type": collection}}
        self.request(f"{API}.repo.createRecord", body, headers=bearer(token))

    def post(self, account, text):
        self.create_record(account, COLLECTION, {"text": text, "createdAt": "2026-01-01T00:00:00Z"})

    def write(self, client, key):
        # Every tenth write starts a new account.
        if key.endswith("0"):
            self.current[client] = self.create_account(key)
            self.accounts.add(self.current[client])
        self.post(self.current[client], key)
        return self.current[client]

    def upload(self, item, name, data):
        did, token = item
        headers = bearer(token) | {"Content-Type": "text/plain"}
        blob = self.request(f"{API}.repo.uploadBlob", data, headers=headers)["blob"]
        # The server keeps a blob once a record refers to it.
        self.create_record(item, "test.example.file", {"file": blob})
        return f"{API}.sync.getBlob?did={did}&cid={blob['ref']['$link']}"

    def read(self):
        path = f"{API}.repo.listRecords?collection={COLLECTION}&repo="
        pages = [self.request(path + did)["records"] for did, _ in self.accounts]
        return [record["value"]["text"] for page in pages for record in page]

    def finish(self, keys):
        did, token = self.create_account("leaving")
        self.post((did, token), "Goodbye")
        admin = basic_authorization("admin", PASSWORD)
        self.request(f"{API}.admin.deleteAccount", {"did": did}, headers=admin)
        # The server has moved the account's folder, and deletes it only after ten minutes.
        return [f"data/actors/deleted/{did}/store.sqlite"]
