"""A service on sqlx (tests/apps/notes). Its SQLite is static, so one line calls the crate."""

from common import check

from ..application import Application
from ..packages import Project


class Notes(Application):
    title = "A service on sqlx"
    language = "Rust"
    instances = "Yes"
    packages = (Project("tests/apps/notes", version_of="sqlx"),)
    command = "notes"
    databases = ("app.db",)
    ready = "/notes"

    def configure(self, folder, port):
        return {"ADDRESS": f"127.0.0.1:{port}"}

    def write(self, client, key):
        self.request(f"/authors/user{client}/notes", key.encode())

    def read(self):
        return self.request("/notes")

    def finish(self, keys):
        counted = sum(notes for _, notes in self.request("/authors"))
        check(counted == len(keys), "a transaction was applied in part")
