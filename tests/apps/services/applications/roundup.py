"""Roundup, an issue tracker: two workers, and more databases for sessions and one-time keys."""

import re
import subprocess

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
    packages = (PyPI("roundup==2.6.0", "gunicorn==23.0.0"),)
    installer = f"roundup-admin -i tracker initialise {PASSWORD}"
    command = "gunicorn --workers 2 --bind 127.0.0.1:$PORT wsgi"
    databases = ("*/db/db*",)
    files = ("tracker",)
    exclude = ("__pycache__",)
    writes = 10

    def configure(self, folder, port):
        (folder / "wsgi.py").write_text(WSGI)
        return {"PORT": str(port)}

    def create(self, folder):
        settings = (
            f"tracker_web=http://127.0.0.1:{self.port}/,mail_domain=example.test,"
            "mail_host=localhost,mail_debug=mail.log,password_pbkdf2_default_rounds=1000"
        )
        command = ["roundup-admin", "-i", "tracker", "install", "classic", "sqlite", settings]
        subprocess.run(command, cwd=folder, env=self.env, check=True, capture_output=True)

    def set_up(self):
        origin = f"http://127.0.0.1:{self.port}"
        self.headers = {"X-Requested-With": "rest", "Origin": origin, "Referer": f"{origin}/"}
        self.log_in()

    def is_logged_in(self):
        return b"Hello, admin" in self.request("/")

    def log_in(self):
        self.request(
            "/", form={"@action": "login", "__login_name": "admin", "__login_password": PASSWORD}
        )

    def write(self, client, key):
        return self.request("/rest/data/issue", {"title": key})["data"]["id"]

    def read(self):
        issues = self.request("/rest/data/issue?@fields=title")["data"]["collection"]
        return [issue["title"] for issue in issues]

    def upload(self, item, name, data):
        form = {"name": name, "type": "application/octet-stream"}
        file = self.send_file("/rest/data/file", "content", name, data, form)["data"]["id"]
        return f"/file{file}/{name}"

    def search(self, key):
        page = self.request(f"/issue?@columns=title&@search_text={key}").decode()
        return re.findall(r'<a href="issue\d+">(key\w+)<', page)
