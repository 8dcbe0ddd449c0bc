"""Request Tracker: several Perl processes create tickets, each in a long transaction."""

import base64
import itertools

from common import check

from ..application import Application, basic_authorization
from ..packages import Debian

CONFIGURATION = """
Set($rtname, "test");
Set($Organization, "localhost");
Set($WebDomain, "127.0.0.1");
Set($WebPort, {port});
Set($WebPath, "");
Set($DatabaseType, "SQLite");
Set($DatabaseName, "{folder}/rt.db");
Set($MasonDataDir, "{folder}/mason");
Set($MasonSessionDir, "{folder}/sessions");
Set($BcryptCost, 4);
Set($MailCommand, "testfile");
Set($LogToSyslog, undef);
Set($LogToSTDERR, "warning");
Set(%GnuPG, Enable => 0);
1;
"""


class RequestTracker(Application):
    title = "Request Tracker"
    language = "Perl"
    instances = "Yes"
    packages = (Debian("request-tracker5", "rt5-db-sqlite", "rt5-standalone"),)
    installer = "rt-setup-database-5 --action init --skip-create"
    command = "rt-server --host 127.0.0.1 --max-workers 4"
    databases = ("rt.db",)
    files = ("sessions",)
    ready = "/REST/2.0/queue/General"
    writes = 3

    def __init__(self, home, env):
        super().__init__(home, env)
        self.headers = basic_authorization("root", "password")

    def configure(self, folder, port):
        usr, settings = self.home / "root/usr", folder / "RT_SiteConfig.pm"
        settings.write_text(CONFIGURATION.format(folder=folder, port=port))
        # This module names the folders of the installation, which is not at Debian's paths here.
        rt = usr / "share/request-tracker5"
        paths = (rt / "lib/RT/Generated.pm").read_text().replace("= '/", f"= '{usr.parent}/")
        (folder / "RT").mkdir()
        (folder / "sessions").mkdir()
        (folder / "RT/Generated.pm").write_text(paths)
        modules = [folder, rt / "lib", usr / "share/perl5", *usr.glob("lib/*/perl5/5.*")]
        return {
            "PATH": f"{usr}/sbin:{rt}/libexec:{self.env['PATH']}",
            "PERL5LIB": ":".join(map(str, modules)),
            "RT_SITE_CONFIG": str(settings),
        }

    def set_up(self):
        self.log_in()

    def log_in(self):
        self.request("/NoAuth/Login.html", form={"user": "root", "pass": "password"})

    def is_logged_in(self):
        # Only the REST API takes the password in the headers.
        return b"/NoAuth/Logout.html" in self.request("/")

    def write(self, client, key):
        ticket = {"Queue": "General", "Subject": key, "Requestor": f"user{client}@example.com"}
        text = {"Content": f"The text of {key}.", "ContentType": "text/plain"}
        number = self.request("/REST/2.0/ticket", ticket | text)["id"]
        answer = self.request(
            f"/REST/2.0/ticket/{number}/correspond", text | {"Status": "resolved"}
        )
        check(any("resolved" in line for line in answer), f"the ticket is not resolved\n{answer}")
        return number

    def upload(self, item, name, data):
        file = {"FileName": name, "FileType": "application/octet-stream"}
        file["FileContent"] = base64.b64encode(data).decode()
        comment = {"Content": "A file.", "ContentType": "text/plain", "Attachments": [file]}
        self.request(f"/REST/2.0/ticket/{item}/comment", comment)
        return f"/REST/2.0/ticket/{item}/attachments?fields=Filename"

    def download(self, address):
        [file] = [part for part in self.request(address)["items"] if part["Filename"]]
        return base64.b64decode(self.request(f"/REST/2.0/attachment/{file['id']}")["Content"])

    def search(self, key):
        found = self.request(f"/REST/2.0/tickets?simple=1&query=any+{key}&fields=Subject")["items"]
        return [ticket["Subject"] for ticket in found]

    def read(self):
        keys, search = [], "query=Status='resolved'&fields=Subject&per_page=100"
        for number in itertools.count(1):
            page = self.request(f"/REST/2.0/tickets?{search}&page={number}")
            keys += [ticket["Subject"] for ticket in page["items"]]
            if "next_page" not in page:
                break
        return keys
