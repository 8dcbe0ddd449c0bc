"""Mailman's core, through its REST API: several processes that share one database."""

from common import check

from ..application import CLIENTS, PASSWORD, Application, basic_authorization, free_port
from ..packages import PyPI

CONFIGURATION = """
[mailman]
layout: here
[paths.here]
var_dir: {folder}/var
[webservice]
hostname: 127.0.0.1
port: {port}
admin_pass: {password}
[mta]
incoming: mailman.mta.null.NullMTA
lmtp_port: {lmtp}
"""
# Each runner is a process that takes seconds to start, and no mail arrives for these.
IDLE_RUNNERS = "archive bounces command digest in nntp out pipeline retry virgin"


class Mailman(Application):
    title = "Mailman"
    language = "Python"
    instances = "No"
    # It needs the module nntplib, which Python 3.13 has removed, and fails with SQLAlchemy 2.1.
    packages = (PyPI("mailman==3.3.10", "sqlalchemy==2.0.59", python="3.11"),)
    # --force removes the lock file that a killed master leaves.
    command = "master --config mailman.cfg --force"
    databases = ("var/data/mailman.db",)
    files = ("var",)
    exclude = ("var/locks", "var/logs", "master.pid")
    ready = "/3.1/system/versions"
    writes = 8

    def configure(self, folder, port):
        text = CONFIGURATION.format(folder=folder, port=port, password=PASSWORD, lmtp=free_port())
        text += "".join(f"[runner.{name}]\nstart: no\n" for name in IDLE_RUNNERS.split())
        (folder / "mailman.cfg").write_text(text)
        self.headers = basic_authorization("restadmin", PASSWORD)
        return {}

    def set_up(self):
        self.request("/3.1/domains", {"mail_host": "example.com"})
        for client in range(CLIENTS):
            self.request("/3.1/lists", {"fqdn_listname": f"list{client}@example.com"})

    def write(self, client, key):
        member = {"list_id": f"list{client}.example.com", "subscriber": f"{key}@example.org"}
        consent = dict.fromkeys(["pre_verified", "pre_confirmed", "pre_approved"], "true")
        self.request("/3.1/members", member | consent | {"send_welcome_message": "false"})

    def read(self):
        return [member["email"].split("@")[0] for member in self.request("/3.1/members")["entries"]]

    def search(self, key):
        found = self.request(f"/3.1/members/find?subscriber={key}@*").get("entries", [])
        return [member["email"].split("@")[0] for member in found]

    def finish(self, keys):
        command = ["mailman", "--config", "mailman.cfg", "--run-as-root"]
        self.machine.execute(*command, "create", "late@example.com")
        lists = [entry["list_name"] for entry in self.request("/3.1/lists")["entries"]]
        check("late" in lists, "the server does not see the list that the command has created")
