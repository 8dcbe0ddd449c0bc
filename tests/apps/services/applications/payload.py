"""Payload, a content management system: `@libsql/client`, migrations and a value of 17 MiB."""

import subprocess

from common import check

from ..application import PASSWORD, Application
from ..packages import Npm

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
  outgoing.end(await response.text());
}).listen(process.env.PORT, "127.0.0.1");
"""


class Payload(Application):
    title = "Payload"
    language = "Node.js"
    instances = "Yes"
    files = "uploads, if a collection has them"
    packages = (Npm("payload@3.90.2", "@payloadcms/db-sqlite@3.90.2"),)
    command = "node server.js"
    before = "payload migrate"
    databases = ("payload.db",)
    ready = "/api/users/init"

    def configure(self, folder, port):
        (folder / "payload.config.js").write_text(CONFIGURATION)
        (folder / "server.js").write_text(SERVER)
        (folder / "migrations").symlink_to("../migrations")
        env = {"NODE_ENV": "production", "PAYLOAD_CONFIG_PATH": "payload.config.js"}
        if not (folder / "migrations").exists():
            (folder / "migrations").resolve().mkdir()
            command = ["payload", "migrate:create", "initial"]
            subprocess.run(command, cwd=folder, env=self.env | env, check=True, capture_output=True)
        return env | {"PORT": str(port)}

    def set_up(self):
        user = {"email": "admin@example.test", "password": PASSWORD}
        token = self.request("/api/users/first-register", user)["token"]
        self.headers = {"Authorization": f"JWT {token}"}

    def write(self, client, key):
        post = self.request("/api/posts", {"title": key})["doc"]
        self.request(f"/api/posts/{post['id']}", {"tags": [{"tag": key}]}, method="PATCH")

    def read(self):
        posts = self.request("/api/posts?pagination=false&limit=0")["docs"]
        return [tag["tag"] for post in posts for tag in post["tags"]]

    def finish(self, keys):
        text = "0123456789abcdef" * (17 << 16)
        number = self.request("/api/texts", {"text": text})["doc"]["id"]
        check(self.request(f"/api/texts/{number}")["text"] == text, "the long text differs")
