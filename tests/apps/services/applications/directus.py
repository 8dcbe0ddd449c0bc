"""Directus: a collection is a table, so its API changes the schema as well as the rows."""

from common import check

from ..application import PASSWORD, Application
from ..packages import Npm

TOKEN = "the-token-of-the-administrator"


class Directus(Application):
    title = "Directus"
    language = "Node.js"
    instances = "Only with Redis"
    files = "uploaded files"
    # Directus depends on a version of isolated-vm that is older than Node.js 24.
    packages = (Npm("directus@12.4.0", node="22.24.0", scripts=("isolated-vm",)),)
    installer = "directus bootstrap"
    command = "directus start"
    databases = ("data.db",)
    shared = ("uploads/*",)
    ready = "/users/me"

    def __init__(self, home, env):
        super().__init__(home, env)
        self.headers = {"Authorization": f"Bearer {TOKEN}"}

    def configure(self, folder, port):
        for name in "uploads", "extensions":
            (folder / name).mkdir()
        return {
            "HOST": "127.0.0.1",
            "PORT": str(port),
            "DB_CLIENT": "sqlite3",
            "DB_FILENAME": "data.db",
            "SECRET": "a secret that is the same on all machines",
            "ADMIN_EMAIL": "admin@example.com",
            "ADMIN_PASSWORD": PASSWORD,
            "ADMIN_TOKEN": TOKEN,
            "TELEMETRY": "false",
            # Otherwise the server refuses requests while the test machine is busy.
            "PRESSURE_LIMITER_ENABLED": "false",
        }

    def set_up(self):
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

    def finish(self, keys):
        # To change a column, Directus copies the table and drops the old one.
        change = {"type": "string", "schema": {"is_nullable": False, "is_unique": True}}
        field = self.request("/fields/notes/title", change, method="PATCH")["data"]
        check(not field["schema"]["is_nullable"], f"the column has not changed\n{field}")
        revisions = self.request("/revisions?filter[collection]=notes&limit=-1")["data"]
        titles = [revision["data"]["title"] for revision in revisions]
        check(sorted(titles) == sorted(keys), "the revisions differ from the notes")
