"""n8n, a workflow server: migrations with `writable_schema`, and a temporary table."""

import itertools
import time

from common import CheckError, check

from ..application import PASSWORD, Application, free_port
from ..machines import wait_for
from ..packages import Npm


def insert(table, word):
    """A step that adds a row to a data table."""
    return "dataTable", {
        "dataTableId": {"__rl": True, "mode": "id", "value": table},
        "columns": {"mappingMode": "defineBelow", "value": {"word": word}},
    }


def once_registered(send):
    """n8n registers a webhook some time after it has started, or activated the workflow."""
    for _ in range(150):
        try:
            return send()
        except CheckError as error:
            if "is not registered" not in str(error):
                raise
        time.sleep(0.2)
    raise CheckError("the webhook is not registered")


class N8n(Application):
    title = "n8n"
    language = "Node.js"
    instances = "Only with PostgreSQL and Redis"
    packages = (Npm("n8n@2.41.1"),)
    command = "n8n start"
    databases = (".n8n/database.sqlite",)
    files = (".n8n", "files")
    exclude = ("n8nEventLog*",)
    ready = "/healthz/readiness"
    writes = 10

    def configure(self, folder, port):
        (folder / "files").mkdir()
        return {
            "N8N_RESTRICT_FILE_ACCESS_TO": str(folder / "files"),
            "N8N_USER_FOLDER": str(folder),
            "N8N_LISTEN_ADDRESS": "127.0.0.1",
            "N8N_PORT": str(port),
            "N8N_RUNNERS_BROKER_PORT": str(free_port()),
            "N8N_SECURE_COOKIE": "false",
            "N8N_INSIGHTS_FLUSH_INTERVAL_SECONDS": "1",
            "N8N_INSIGHTS_COMPACTION_INTERVAL_MINUTES": "0.05",
            "N8N_DISABLED_MODULES": "mcp-registry",
            "N8N_DIAGNOSTICS_ENABLED": "false",
            "N8N_VERSION_NOTIFICATIONS_ENABLED": "false",
        }

    def call(self, path, body=None):
        return self.request(f"/rest/{path}", body)["data"]

    def log_in(self):
        self.call("login", {"emailOrLdapLoginId": "owner@example.com", "password": PASSWORD})

    def is_logged_in(self):
        return self.call("login")["email"] == "owner@example.com"

    def set_up(self):
        owner = {"email": "owner@example.com", "firstName": "A", "lastName": "B"}
        self.call("owner/setup", owner | {"password": PASSWORD})
        self.log_in()
        tables = f"projects/{self.call('projects/personal')['id']}/data-tables"
        columns = [{"name": "word", "type": "string"}]
        words, files = (self.call(tables, {"name": n, "columns": columns})["id"] for n in "AB")
        self.rows = f"{tables}/{words}/rows"
        self.add_workflow("words", [insert(words, "={{ $json.body.word }}")])

        path = "=files/{{ $json.query.name }}"
        save = {"operation": "write", "fileName": path, "dataPropertyName": "file"}
        self.add_workflow("save", [("readWriteFile", save), insert(files, "={{ $json.fileName }}")])
        load = "readWriteFile", {"fileSelector": path}
        self.add_workflow("load", [load], responseData="firstEntryBinary")

    def add_workflow(self, path, steps, **options):
        """Activates a webhook that runs the steps, and then answers with the result of the last."""
        webhook = {"httpMethod": "POST", "path": path, "responseMode": "lastNode"} | options
        nodes = [
            {"name": name, "type": f"n8n-nodes-base.{name}", "parameters": parameters}
            | {"id": name, "typeVersion": 1, "position": [0, 0]}
            for name, parameters in [("webhook", webhook), *steps]
        ]
        nodes[0]["webhookId"] = path
        links = {
            source["name"]: {"main": [[{"node": target["name"], "type": "main", "index": 0}]]}
            for source, target in itertools.pairwise(nodes)
        }
        workflow = self.call("workflows", {"name": path, "nodes": nodes, "connections": links})
        self.call(f"workflows/{workflow['id']}/activate", {"versionId": workflow["versionId"]})

    def write(self, client, key):
        row = once_registered(lambda: self.request("/webhook/words", {"word": key}))
        check(row["word"] == key, f"the workflow answered {row}")

    def upload(self, item, name, data):
        once_registered(lambda: self.send_file(f"/webhook/save?name={name}", "file", name, data))
        return name

    def download(self, address):
        return self.request(f"/webhook/load?name={address}", {})

    def search(self, key):
        return [row["word"] for row in self.call(f"{self.rows}?search={key}&take=100")["data"]]

    def read(self):
        rows = []
        while page := self.call(f"{self.rows}?take=100&skip={len(rows)}")["data"]:
            rows += page
        return [row["word"] for row in rows]

    def typical_read(self):
        self.call("executions?limit=20")

    def finish(self, keys):
        check(self.call("executions")["count"] >= len(keys), "some executions were not recorded")
        # The statistics appear once a timer has compacted them through a temporary table.
        wait_for("the statistics", lambda: self.call("insights/summary")["total"]["value"], [], 60)
