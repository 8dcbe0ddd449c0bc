"""Directus: a collection is a table, so its API changes the schema as well as the rows."""

from common import check

from ..application import PASSWORD, Application
from ..packages import Npm

ADMIN = {"email": "admin@example.com", "password": PASSWORD}


class Directus(Application):
    title = "Directus"
    language = "Node.js"
    instances = "Only with Redis"
    # Directus depends on a version of isolated-vm that is older than Node.js 24.
    packages = (Npm("directus@12.4.0", node="22.24.0", scripts=("isolated-vm",)),)
    installer = "directus bootstrap"
    command = "directus start"
    databases = ("data.db",)
    files = ("uploads",)
    ready = "/server/ping"

    def configure(self, folder, port):
        for name in "uploads", "extensions":
            (folder / name).mkdir()
        return {
            "HOST": "127.0.0.1",
            "PORT": str(port),
            "DB_CLIENT": "sqlite3",
            "DB_FILENAME": "data.db",
            "SECRET": "a secret that is the same on all machines",
            "ADMIN_EMAIL": ADMIN["email"],
            "ADMIN_PASSWORD": PASSWORD,
            "CACHE_DIR": str(folder / "cache"),
            "TELEMETRY": "false",
            # Otherwise the server refuses requests while the test machine is busy.
            "PRESSURE_LIMITER_ENABLED": "false",
        }

    def log_in(self):
        self.request("/auth/login", ADMIN | {"mode": "session"})

    def is_logged_in(self):
        return self.request("/users/me")["data"]["email"] == ADMIN["email"]

    def set_up(self):
        self.log_in()
        key = {"is_primary_key": True, "has_auto_increment": True}
        fields = [
            {"field": "id", "type": "integer", "schema": key},
            {"field": "title", "type": "string", "schema": {}},
        ]
        self.request(
            "/collections", {"collection": "notes", "schema": {}, "meta": {}, "fields": fields}
        )

    def write(self, client, key):
        self.request("/items/notes", {"title": key})

    def read(self):
        return [note["title"] for note in self.request("/items/notes?limit=-1")["data"]]

    def upload(self, item, name, data):
        return "/assets/" + self.send_file("/files", "file", name, data)["data"]["id"]

    def search(self, key):
        return [note["title"] for note in self.request(f"/items/notes?search={key}")["data"]]

    def finish(self, keys):
        # To change a column, Directus copies the table and drops the old one.
        change = {"type": "string", "schema": {"is_nullable": False, "is_unique": True}}
        field = self.request("/fields/notes/title", change, method="PATCH")["data"]
        check(not field["schema"]["is_nullable"], f"the column has not changed\n{field}")
        revisions = self.request("/revisions?filter[collection]=notes&limit=-1")["data"]
        titles = [revision["data"]["title"] for revision in revisions]
        check(sorted(titles) == sorted(keys), "the revisions differ from the notes")
