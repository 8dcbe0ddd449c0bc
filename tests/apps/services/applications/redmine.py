"""Redmine on Rails: several hundred migrations with Rake, and then the server Puma."""

import json
import re
import subprocess

from ..application import PASSWORD, Application, basic_authorization
from ..packages import Debian

GEMS = "rubygems-integration/*"


class Redmine(Application):
    title = "Redmine"
    language = "Ruby"
    instances = "Yes"
    packages = (Debian("redmine", "redmine-sqlite", "puma"),)
    installer = "(cd $REDMINE && rake db:migrate && rake redmine:load_default_data)"
    command = "puma --dir $REDMINE --threads 1 --bind tcp://127.0.0.1:$PORT"
    databases = ("redmine.db",)
    files = ("files",)
    ready = "/login"
    writes = 8

    def configure(self, folder, port):
        root = self.home / "root"
        redmine = root / "usr/share/redmine"
        (redmine / "Gemfile.local").write_text('gem "puma"\ngem "sqlite3"\n')
        # Debian's Redmine keeps the files of each instance in a folder of its own.
        instance = redmine / "instances" / "-".join(folder.parts[-3:-1])
        instance.parent.resolve().mkdir(parents=True, exist_ok=True)
        instance.unlink(missing_ok=True)
        instance.symlink_to(folder)
        database = {"adapter": "sqlite3", "database": str(folder / "redmine.db"), "timeout": 5000}
        (folder / "config").mkdir()
        (folder / "config/database.yml").write_text(json.dumps({"production": database}))
        (folder / "config/secret_key.txt").write_text(PASSWORD)

        def paths(*patterns):
            return ":".join(str(path) for pattern in patterns for path in root.glob(pattern))

        env = {
            "PORT": str(port),
            "REDMINE": str(redmine),
            "REDMINE_INSTANCE": instance.name,
            "REDMINE_LANG": "en",
            "SCHEMA": str(folder / "schema.rb"),
            "RAILS_ENV": "production",
            # The final colon adds the gems of this machine.
            "GEM_PATH": paths(f"usr/share/{GEMS}", f"usr/lib/*/{GEMS}") + ":",
            "RUBYLIB": paths("usr/lib/ruby/vendor_ruby", "usr/lib/*/ruby/vendor_ruby/*"),
        }
        # The package's maintainer script would write Gemfile.lock.
        if not (redmine / "Gemfile.lock").exists():
            command = ["ruby", "-e", "require 'bundler/setup'"]
            subprocess.run(command, cwd=redmine, env=self.env | env, check=True)
        return env

    def submit(self, page, path, form):
        token = re.search(r'name="csrf-token" content="(.+?)"', self.request(page).decode())[1]
        self.request(path, form=form | {"authenticity_token": token})

    def log_in(self):
        self.submit("/login", "/login", {"username": "admin", "password": PASSWORD})

    def is_logged_in(self):
        # Redmine takes the password in the headers only for the routes of its API.
        return b'href="/logout"' in self.request("/")

    def set_up(self):
        self.submit("/login", "/login", {"username": "admin", "password": "admin"})
        new = {"new_password": PASSWORD, "new_password_confirmation": PASSWORD}
        self.submit("/my/password", "/my/password", new | {"password": "admin"})
        self.submit("/settings", "/settings/edit", {"settings[rest_api_enabled]": "1"})
        self.forget_session()
        self.log_in()
        self.headers = basic_authorization("admin", PASSWORD)
        self.request("/projects.json", {"project": {"name": "Test", "identifier": "test"}})

    def write(self, client, key):
        issue = {"project_id": "test", "subject": key}
        return self.request("/issues.json", {"issue": issue})["issue"]["id"]

    def read(self):
        issues = []
        while page := self.request(f"/issues.json?limit=100&offset={len(issues)}")["issues"]:
            issues += page
        return [issue["subject"] for issue in issues]

    def upload(self, item, name, data):
        headers = {"Content-Type": "application/octet-stream"}
        upload = self.request(f"/uploads.json?filename={name}", data, headers=headers)["upload"]
        self.request(f"/issues/{item}.json", {"issue": {"uploads": [upload]}}, method="PUT")
        return f"/attachments/download/{upload['id']}/{name}"

    def search(self, key):
        found = self.request(f"/search.json?q={key}&limit=100")["results"]
        return [result["title"].split()[-1] for result in found]
