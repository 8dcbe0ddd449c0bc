"""Actual's sync server: a database for each budget, which is created and deleted at run time."""

import random
import re
import uuid
from datetime import UTC, datetime

from common import check

from ..application import PASSWORD, Application
from ..packages import Npm


def field(number, value):
    """A Protocol Buffers field of fewer than 128 bytes."""
    value = value.encode() if isinstance(value, str) else value
    return bytes([number << 3 | 2, len(value)]) + value


class Actual(Application):
    title = "Actual"
    language = "Node.js"
    instances = "No"
    packages = (Npm("@actual-app/sync-server@26.9.0"),)
    command = "actual-server"
    databases = ("data/server-files/account.sqlite", "data/user-files/*.sqlite")
    files = ("data",)
    ready = "/account/needs-bootstrap"

    def configure(self, folder, port):
        return {
            "ACTUAL_HOSTNAME": "127.0.0.1",
            "ACTUAL_PORT": str(port),
            "ACTUAL_DATA_DIR": str(folder / "data"),
            "ACTUAL_TRUSTED_PROXIES": "127.0.0.1/32",
            "NODE_ENV": "production",
        }

    def request(self, path, body=None, headers=None):
        """Stands for a proxy with many users, because one address gets 500 requests a minute."""
        user = {"X-Forwarded-For": f"192.0.2.{random.randrange(1, 255)}"}
        return super().request(path, body, headers=user | (headers or {}))

    def set_up(self):
        self.request("/account/bootstrap", {"password": PASSWORD})
        self.log_in()
        self.budgets, self.current = set(), {}

    def log_in(self):
        token = self.request("/account/login", {"password": PASSWORD})["data"]["token"]
        self.credentials = {"X-Actual-Token": token}

    def is_logged_in(self):
        return self.request("/account/validate")["data"]["validated"]

    def create_budget(self, data=b"opaque"):
        file = str(uuid.uuid4())
        headers = {
            "Content-Type": "application/encrypted-file",
            "X-Actual-Name": "Budget",
            "X-Actual-File-Id": file,
            "X-Actual-Format": "2",
        }
        return file, self.request("/sync/upload-user-file", data, headers=headers)["groupId"]

    def sync(self, budget, client=0, key=None):
        """Sends `key` as a message, which is opaque to the server. Returns the earlier keys."""
        file, group = budget
        body = field(2, file) + field(3, group) + field(6, f"1970-01-01T00:00:00.000Z-0000-{0:016}")
        if key:
            now = datetime.now(UTC).isoformat(timespec="milliseconds")[:23]
            timestamp = f"{now}Z-{int(key.split('x')[1]):04X}-{client:016}"
            body += field(1, field(1, timestamp) + field(3, f"{key}."))
        headers = {"Content-Type": "application/actual-sync"}
        answer = self.request("/sync/sync", body, headers=headers)
        return re.findall(r"(key\d+x\d+)\.", answer.decode("latin-1"))

    def write(self, client, key):
        # Every tenth write starts a new budget.
        budget = self.create_budget() if key.endswith("0") else self.current[client]
        self.sync(budget, client, key)
        self.current[client] = budget
        self.budgets.add(budget)

    def read(self):
        return [key for budget in self.budgets for key in self.sync(budget)]

    def upload(self, item, name, data):
        return self.create_budget(data)[0]

    def download(self, address):
        return self.request("/sync/download-user-file", headers={"X-Actual-File-Id": address})

    def finish(self, keys):
        budget = self.create_budget()
        self.sync(budget, key="key0x0")
        check(self.sync(budget) == ["key0x0"], "the new budget has other messages")
        # This deletes the database's file.
        self.request("/sync/reset-user-file", {"fileId": budget[0]})
