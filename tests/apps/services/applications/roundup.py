"""Roundup, an issue tracker: two workers, and more databases for sessions and one-time keys."""

import subprocess

from common import check

from ..application import PASSWORD, Application
from ..packages import PyPI

WSGI = """
from roundup.cgi.wsgi_handler import RequestDispatcher
application = RequestDispatcher("tracker")
"""


class Roundup(Application):
    title = "Roundup"
    language = "Python"
    instances = "Yes"
    files = "the texts of messages, and attachments"
    packages = (PyPI("roundup==2.6.0", "gunicorn==23.0.0"),)
    installer = f"roundup-admin -i tracker initialise {PASSWORD}"
    command = "sh -c 'exec gunicorn --workers 2 --bind 127.0.0.1:$PORT wsgi'"
    databases = ("*/db/db*",)
    writes = 10

    def configure(self, folder, port):
        settings = (
            f"tracker_web=http://127.0.0.1:{port}/,mail_domain=example.test,mail_host=localhost,"
            "mail_debug=mail.log,password_pbkdf2_default_rounds=1000"
        )
        command = ["roundup-admin", "-i", "tracker", "install", "classic", "sqlite", settings]
        subprocess.run(command, cwd=folder, env=self.env, check=True, capture_output=True)
        (folder / "wsgi.py").write_text(WSGI)
        return {"PORT": str(port)}

    def set_up(self):
        origin = f"http://127.0.0.1:{self.port}"
        self.headers = {"X-Requested-With": "rest", "Origin": origin, "Referer": f"{origin}/"}
        self.request(
            "/", form={"@action": "login", "__login_name": "admin", "__login_password": PASSWORD}
        )

    def write(self, client, key):
        self.request("/rest/data/issue", {"title": key})

    def read(self):
        issues = self.request("/rest/data/issue?@fields=title")["data"]["collection"]
        return [issue["title"] for issue in issues]

    def finish(self, keys):
        page = self.request(f"/issue?@columns=title&@search_text={keys[0]}").decode()
        check(f">{keys[0]}<" in page, "the search failed")
        check("Hello, admin" in page, "the session from before the kill is lost")
