"""Trac, a wiki and issue tracker: both of its backup commands copy the live file."""

import base64
import csv
import hashlib
import re

from common import check

from ..application import PASSWORD, Application, basic_authorization
from ..packages import PyPI

# `trac-admin upgrade` makes its backup only if something needs an upgrade, as a new plugin does.
PLUGIN = """
from trac.core import Component, implements
from trac.db import Column, DatabaseManager, Table
from trac.env import IEnvironmentSetupParticipant

class Votes(Component):
    implements(IEnvironmentSetupParticipant)

    def environment_needs_upgrade(self):
        return "vote" not in DatabaseManager(self.env).get_table_names()

    def upgrade_environment(self):
        DatabaseManager(self.env).create_tables([Table("vote")[[Column("ticket")]]])
"""


class Trac(Application):
    title = "Trac"
    language = "Python"
    instances = "Yes"
    # Trac imports pkg_resources, which later versions of setuptools lack.
    packages = (PyPI("trac==1.6", "setuptools==80.9.0"),)
    installer = (
        "trac-admin trac initenv Test sqlite:db/trac.db"
        " && trac-admin trac permission add admin TRAC_ADMIN"
    )
    command = (
        "tracd --single-env --basic-auth '*,users,Trac' --hostname 127.0.0.1 --port $PORT trac"
    )
    # With a pattern, the node's directory is outside `trac`, which must be empty for initenv.
    databases = ("*/db/trac.db",)
    files = ("trac",)
    exclude = ("trac.log",)
    writes = 10

    def configure(self, folder, port):
        digest = base64.b64encode(hashlib.sha1(PASSWORD.encode()).digest()).decode()
        (folder / "users").write_text(f"admin:{{SHA}}{digest}\n")
        return {"PORT": str(port)}

    def log_in(self):
        self.request("/login", headers=basic_authorization("admin", PASSWORD))
        page = self.request("/newticket").decode()
        self.form = {"__FORM_TOKEN": re.search(r'name="__FORM_TOKEN" value="(\w+)"', page)[1]}

    def is_logged_in(self):
        return b"logged in as" in self.request("/")

    def set_up(self):
        self.log_in()

    def write(self, client, key):
        ticket = {"field_summary": key, "field_reporter": f"user{client}", "submit": "Create"}
        page = self.request("/newticket", form=ticket | self.form).decode()
        return re.search(r"<title>\s*#(\d+)", page)[1]

    def upload(self, item, name, data):
        form = self.form | {"action": "new", "realm": "ticket", "id": item}
        self.send_file(f"/attachment/ticket/{item}/", "attachment", name, data, form)
        return f"/raw-attachment/ticket/{item}/{name}"

    def search(self, key):
        page = self.request(f"/search?q={key}&ticket=on&noquickjump=1").decode()
        return re.findall(r"defect: (key\w+)", page)

    def read(self):
        table = self.request("/query?format=csv&max=0&col=summary&status=!closed")
        return [summary for _, summary in csv.reader(table.decode().splitlines()[1:])]

    def check_copy(self, path, keys):
        result = self.machine.query(path, "PRAGMA integrity_check")
        check(result == [("ok",)], f"{path.name} is damaged\n{result}")
        copied = {key for (key,) in self.machine.query(path, "SELECT summary FROM ticket")}
        check(copied == set(keys), f"{path.name} lacks {len(set(keys) - copied)} tickets")

    def finish(self, keys):
        trac, backup = self.machine.folder / "trac", self.machine.folder.with_name("backup")
        self.machine.execute("trac-admin", "trac", "hotcopy", backup)
        self.check_copy(backup / "db/trac.db", keys)

        (trac / "plugins").mkdir(exist_ok=True)
        (trac / "plugins/votes.py").write_text(PLUGIN)
        self.machine.execute("trac-admin", "trac", "upgrade")
        [copy] = trac.glob("db/*.bak")
        self.check_copy(copy.rename(backup / copy.name), keys)
