"""Waline, a comment server: an existing file whose columns default to the local time."""

import contextlib
import shutil
import sqlite3

from common import check

from ..application import CLIENTS, PASSWORD, Application
from ..packages import Npm

ADMIN = {"email": "admin@example.test", "password": PASSWORD}
# Waline's users download a file with these tables. The package does not contain it.
NOW = "DATETIME DEFAULT (datetime('now', 'localtime'))"
TABLES = {
    "Comment": "user_id INTEGER, comment, ip, link, mail, nick, pid INTEGER, rid INTEGER,"
    f' sticky INTEGER, status, "like" INTEGER, ua, url, insertedAt {NOW}',
    "Counter": "url, time INTEGER",
    "Users": 'display_name, email, password, type, label, url, avatar, github, "2fa"',
}


class Waline(Application):
    title = "Waline"
    language = "Node.js"
    instances = "Yes"
    packages = (Npm("@waline/vercel@1.39.3"),)
    command = "node waline/vanilla.js $PORT"
    databases = ("data/waline.sqlite",)
    ready = "/api/comment?path=/0"

    def configure(self, folder, port):
        # Waline writes a dump of its settings beside its code, so each machine has a copy of that.
        shutil.copytree(self.home / "node_modules/@waline/vercel", folder / "waline")
        return {
            "PORT": str(port),
            "SQLITE_PATH": str(folder / "data"),
            "JWT_TOKEN": PASSWORD,
            "AKISMET_KEY": "false",
            "IPQPS": "0",
            # Waline fetches this for every request.
            "OAUTH_URL": 'data:application/json,{"services":[]}',
        }

    def create(self, folder):
        with contextlib.closing(sqlite3.connect(folder / self.databases[0])) as db:
            for table, columns in TABLES.items():
                db.execute(
                    f"CREATE TABLE wl_{table}(id INTEGER PRIMARY KEY AUTOINCREMENT, {columns},"
                    f" createdAt {NOW}, updatedAt {NOW})"
                )

    def call(self, path, body=None):
        answer = self.request(f"/api/{path}", body)
        check(answer["errno"] == 0, f"{path}: {answer}")
        return answer.get("data")

    def set_up(self):
        self.call("user", ADMIN | {"display_name": "admin"})
        self.log_in()

    def log_in(self):
        self.credentials = {"Authorization": f"Bearer {self.call('token', ADMIN)['token']}"}

    def is_logged_in(self):
        return self.call("token").get("email") == ADMIN["email"]

    def write(self, client, key):
        self.call("comment", {"comment": key, "nick": "admin", "url": f"/{client}", "ua": "test"})
        self.call("article", {"path": f"/{client}"})

    def read(self):
        keys = []
        for client in range(CLIENTS):
            path = f"comment?path=/{client}&pageSize=100"
            for page in range(self.call(path)["totalPages"]):
                keys += [c["orig"] for c in self.call(f"{path}&page={page + 1}")["data"]]
        return keys

    def search(self, key):
        found = self.call(f"comment?type=list&keyword={key}&pageSize=100")["data"]
        return [comment["orig"] for comment in found]
