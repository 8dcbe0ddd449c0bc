"""Payload, a content management system: `@libsql/client`, migrations and a value of 17 MiB."""

import shutil
import subprocess

from common import check

from ..application import PASSWORD, Application
from ..packages import Npm

ADMIN = {"email": "admin@example.test", "password": PASSWORD}
CONFIGURATION = """
import { sqliteAdapter } from "@payloadcms/db-sqlite";
import { buildConfig } from "payload";

export default buildConfig({
  secret: "a secret for one test run",
  telemetry: false,
  db: sqliteAdapter({ client: { url: "file:./payload.db" }, migrationDir: "migrations" }),
  defaultMaxTextLength: 2 ** 25,
  collections: [
    { slug: "users", auth: true, fields: [] },
    {
      slug: "posts",
      versions: true,
      fields: [
        { name: "title", type: "text", unique: true },
        { name: "tags", type: "array", fields: [{ name: "tag", type: "text" }] },
      ],
    },
    { slug: "texts", fields: [{ name: "text", type: "textarea" }] },
    { slug: "media", upload: true, fields: [] },
  ],
});
"""
# Serves the REST API with the function that Payload's routes for Next.js call.
SERVER = """
import { createServer } from "node:http";
import { getPayload, handleEndpoints } from "payload";
import config from "./payload.config.js";

await getPayload({ config });
createServer(async (incoming, outgoing) => {
  const { method, headers, url } = incoming;
  const options = { method, headers, body: method === "GET" ? null : incoming, duplex: "half" };
  const request = new Request(`http://${headers.host}${url}`, options);
  const response = await handleEndpoints({ config, request });
  outgoing.writeHead(response.status, Object.fromEntries(response.headers));
  outgoing.end(Buffer.from(await response.arrayBuffer()));
}).listen(process.env.PORT, "127.0.0.1");
"""


class Payload(Application):
    title = "Payload"
    language = "Node.js"
    instances = "Yes"
    packages = (Npm("payload@3.90.2", "@payloadcms/db-sqlite@3.90.2"),)
    command = "node server.js"
    before = "payload migrate"
    databases = ("payload.db",)
    files = ("media",)
    ready = "/api/users/init"
    # The folder in which the migrations were generated. They are code, so each machine gets a copy.
    migrations = None

    def configure(self, folder, port):
        (folder / "payload.config.js").write_text(CONFIGURATION)
        (folder / "server.js").write_text(SERVER)
        env = {"NODE_ENV": "production", "PAYLOAD_CONFIG_PATH": "payload.config.js"}
        if self.migrations:
            shutil.copytree(self.migrations, folder / "migrations")
        else:
            self.migrations = folder / "migrations"
            command = ["payload", "migrate:create", "initial"]
            subprocess.run(command, cwd=folder, env=self.env | env, check=True, capture_output=True)
        return env | {"PORT": str(port)}

    def set_up(self):
        self.request("/api/users/first-register", ADMIN)
        self.log_in()

    def log_in(self):
        token = self.request("/api/users/login", ADMIN)["token"]
        self.credentials = {"Authorization": f"JWT {token}"}

    def is_logged_in(self):
        return self.request("/api/users/me")["user"] is not None

    def write(self, client, key):
        post = self.request("/api/posts", {"title": key})["doc"]
        self.request(f"/api/posts/{post['id']}", {"tags": [{"tag": key}]}, method="PATCH")

    def read(self):
        posts = self.request("/api/posts?pagination=false&limit=0")["docs"]
        return [tag["tag"] for post in posts for tag in post["tags"]]

    def upload(self, item, name, data):
        return self.send_file("/api/media", "file", name, data)["doc"]["url"]

    def search(self, key):
        posts = self.request(f"/api/posts?where[title][like]={key}&limit=0")["docs"]
        return [post["title"] for post in posts]

    def finish(self, keys):
        text = "0123456789abcdef" * (17 << 16)
        number = self.request("/api/texts", {"text": text})["doc"]["id"]
        check(self.request(f"/api/texts/{number}")["text"] == text, "the long text differs")
