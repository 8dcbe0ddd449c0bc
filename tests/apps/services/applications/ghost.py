"""Ghost, a publishing platform: its themes, routes and uploads are files beside the database."""

import shutil

from common import check

from ..application import Application
from ..packages import Pnpm

API = "/ghost/api/admin"
OWNER = "owner@example.com"
# Ghost refuses a password that contains the word "password".
PASSWORD = "Secret-of-1-run"


class Ghost(Application):
    title = "Ghost"
    language = "Node.js"
    instances = "No"
    packages = (Pnpm("ghost@6.65.0", pnpm="12.4.2"),)
    command = "node $GHOST/index.js"
    databases = ("content/data/ghost.db",)
    files = ("content",)
    exclude = ("content/logs",)
    ready = f"{API}/site/"
    writes = 8

    def configure(self, folder, port):
        origin = f"http://127.0.0.1:{port}"
        self.headers = {"Origin": origin}
        return {
            "GHOST": str(self.home),
            "NODE_ENV": "production",
            "url": origin,
            "server__port": str(port),
            "database__client": "better-sqlite3",
            "database__connection__filename": str(folder / self.databases[0]),
            "paths__contentPath": str(folder / "content"),
            "privacy__useTinfoil": "true",
            # Otherwise a new login needs a code from an email.
            "security__staffDeviceVerification": "false",
        }

    def create(self, folder):
        shutil.copytree(self.home / "content", folder / "content", dirs_exist_ok=True)

    def set_up(self):
        owner = {"name": "Owner", "email": OWNER, "password": PASSWORD, "blogTitle": "Test"}
        self.request(f"{API}/authentication/setup/", {"setup": [owner]})
        self.log_in()

    def log_in(self):
        self.request(f"{API}/session/", {"username": OWNER, "password": PASSWORD})

    def is_logged_in(self):
        return self.request(f"{API}/users/me/")["users"][0]["email"] == OWNER

    def write(self, client, key):
        post = {"title": key, "html": f"<p>The text of {key}.</p>", "status": "published"}
        answer = self.request(f"{API}/posts/?source=html&formats=html", {"posts": [post]})
        return answer["posts"][0]

    def read(self):
        return self.search("key")

    def upload(self, item, name, data):
        """Stores the file, and then saves a link to it in the post, as the editor does."""
        [file] = self.send_file(f"{API}/files/upload/", "file", name, data)["files"]
        html = f'{item["html"]}<p><a href="{file["url"]}">{name}</a></p>'
        post = {"html": html, "updated_at": item["updated_at"]}
        self.request(f"{API}/posts/{item['id']}/?source=html", {"posts": [post]}, method="PUT")
        return file["url"].removeprefix(self.headers["Origin"])

    def search(self, key):
        titles, page = [], 1
        while page:
            found = self.request(f"{API}/posts/?filter=title:~'{key}'&fields=title&page={page}")
            titles += [post["title"] for post in found["posts"]]
            page = found["meta"]["pagination"]["next"]
        return titles

    def finish(self, keys):
        """A visitor gets pages that the theme has rendered."""
        check(b"The text of key" in self.request("/"), "the front page shows no post")
        page = self.request(f"/{keys[0]}/").decode()
        check(f"The text of {keys[0]}." in page, "the page of a post lacks its text")
