"""Gitea: a Go program whose SQLite is linked statically, so that no extension can be loaded."""

import itertools

from ..application import PASSWORD, Application, basic_authorization
from ..packages import Conda

CONFIGURATION = """
WORK_PATH = {folder}
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
DISABLE_SSH = true
[database]
DB_TYPE = sqlite3
PATH = {folder}/gitea.db
[security]
INSTALL_LOCK = true
"""
ISSUES = "/api/v1/repos/owner/project/issues"


class Gitea(Application):
    title = "Gitea"
    language = "Go"
    instances = "Only with a database server"
    packages = (Conda("gitea=1.25.5"),)
    installer = (
        "gitea migrate && gitea admin user create --admin --username owner"
        f" --email owner@example.com --password {PASSWORD}"
    )
    command = "gitea web"
    databases = ("gitea.db",)
    files = ("data",)
    ready = "/api/healthz"
    writes = 10
    refused = True

    def configure(self, folder, port):
        (folder / "custom/conf").mkdir(parents=True)
        (folder / "custom/conf/app.ini").write_text(CONFIGURATION.format(folder=folder, port=port))
        return {"GITEA_WORK_DIR": str(folder)}

    def set_up(self):
        login = basic_authorization("owner", PASSWORD)
        token = {"name": "test", "scopes": ["all"]}
        token = self.request("/api/v1/users/owner/tokens", token, headers=login)["sha1"]
        self.headers = {"Authorization": f"token {token}"}
        self.request("/api/v1/user/repos", {"name": "project", "auto_init": True})

    def write(self, client, key):
        self.request(ISSUES, {"title": key, "body": f"The text of {key}."})

    def read(self):
        keys = []
        for number in itertools.count(1):
            if not (page := self.request(f"{ISSUES}?page={number}")):
                break
            keys += [issue["title"] for issue in page]
        return keys
