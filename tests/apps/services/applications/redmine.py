"""Redmine on Rails: several hundred migrations with Rake, and then the server Puma."""

import json
import re

from common import check

from ..application import PASSWORD, Application, basic_authorization
from ..packages import Debian

GEMS = "rubygems-integration/*"


class Redmine(Application):
    title = "Redmine"
    language = "Ruby"
    instances = "Yes"
    files = "attachments"
    packages = (Debian("redmine", "redmine-sqlite", "puma"),)
    installer = "(cd $REDMINE && rake db:migrate && rake redmine:load_default_data)"
    command = "sh -c 'exec puma --dir $REDMINE --threads 1 --bind tcp://127.0.0.1:$PORT'"
    databases = ("redmine.db",)
    ready = "/login"
    writes = 8

    def configure(self, folder, port):
        root = self.home / "root"
        redmine = root / "usr/share/redmine"
        (redmine / "Gemfile.local").write_text('gem "puma"\ngem "sqlite3"\n')
        # Debian's Redmine keeps the files of each instance in a folder of its own.
        instance = redmine / "instances" / f"{folder.parent.name}-{folder.name}"
        instance.parent.resolve().mkdir(parents=True, exist_ok=True)
        instance.unlink(missing_ok=True)
        instance.symlink_to(folder)
        database = {"adapter": "sqlite3", "database": str(folder / "redmine.db"), "timeout": 5000}
        (folder / "config").mkdir()
        (folder / "config/database.yml").write_text(json.dumps({"production": database}))
        (folder / "config/secret_key.txt").write_text(PASSWORD)

        def paths(*patterns):
            return ":".join(str(path) for pattern in patterns for path in root.glob(pattern))

        return {
            "PORT": str(port),
            "REDMINE": str(redmine),
            "REDMINE_INSTANCE": instance.name,
            "REDMINE_LANG": "en",
            "RAILS_ENV": "production",
            # The final colon adds the gems of this machine.
            "GEM_PATH": paths(f"usr/share/{GEMS}", f"usr/lib/*/{GEMS}") + ":",
            "RUBYLIB": paths("usr/lib/ruby/vendor_ruby", "usr/lib/*/ruby/vendor_ruby/*"),
        }

    def submit(self, page, path, form):
        token = re.search(r'name="csrf-token" content="(.+?)"', self.request(page).decode())[1]
        self.request(path, form=form | {"authenticity_token": token})

    def set_up(self):
        self.submit("/login", "/login", {"username": "admin", "password": "admin"})
        new = {"new_password": PASSWORD, "new_password_confirmation": PASSWORD}
        self.submit("/my/password", "/my/password", new | {"password": "admin"})
        self.submit("/settings", "/settings/edit", {"settings[rest_api_enabled]": "1"})
        self.headers = basic_authorization("admin", PASSWORD)
        self.request("/projects.json", {"project": {"name": "Test", "identifier": "test"}})

    def write(self, client, key):
        self.request("/issues.json", {"issue": {"project_id": "test", "subject": key}})

    def read(self):
        issues = []
        while page := self.request(f"/issues.json?limit=100&offset={len(issues)}")["issues"]:
            issues += page
        return [issue["subject"] for issue in issues]

    def finish(self, keys):
        found = self.request(f"/search.json?q={keys[0]}")["results"]
        check(any(result["title"].endswith(keys[0]) for result in found), "the search failed")
