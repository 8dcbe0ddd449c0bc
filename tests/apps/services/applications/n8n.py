"""n8n, a workflow server: migrations with `writable_schema`, and a temporary table."""

import time

from common import CheckError, check, free_addresses

from ..application import PASSWORD, Application
from ..machines import wait_for
from ..packages import Npm


class N8n(Application):
    title = "n8n"
    language = "Node.js"
    instances = "Only with PostgreSQL and Redis"
    files = "binary data of workflows"
    packages = (Npm("n8n@2.41.1"),)
    command = "n8n start"
    databases = (".n8n/database.sqlite",)
    ready = "/healthz/readiness"
    writes = 10

    def configure(self, folder, port):
        return {
            "N8N_USER_FOLDER": str(folder),
            "N8N_LISTEN_ADDRESS": "127.0.0.1",
            "N8N_PORT": str(port),
            "N8N_RUNNERS_BROKER_PORT": free_addresses(1)[0].split(":")[1],
            "N8N_ENCRYPTION_KEY": PASSWORD,
            "N8N_SECURE_COOKIE": "false",
            "N8N_INSIGHTS_FLUSH_INTERVAL_SECONDS": "1",
            "N8N_INSIGHTS_COMPACTION_INTERVAL_MINUTES": "0.05",
            "N8N_DISABLED_MODULES": "mcp-registry",
            "N8N_DIAGNOSTICS_ENABLED": "false",
            "N8N_VERSION_NOTIFICATIONS_ENABLED": "false",
        }

    def call(self, path, body=None):
        return self.request(f"/rest/{path}", body)["data"]

    def set_up(self):
        owner = {"email": "owner@example.com", "firstName": "A", "lastName": "B"}
        self.call("owner/setup", owner | {"password": PASSWORD})
        tables = f"projects/{self.call('projects/personal')['id']}/data-tables"
        table = self.call(
            tables, {"name": "words", "columns": [{"name": "word", "type": "string"}]}
        )
        self.rows = f"{tables}/{table['id']}/rows"

        # The webhook answers after the workflow has inserted a row.
        webhook = {"httpMethod": "POST", "path": "words", "responseMode": "lastNode"}
        insert = {
            "dataTableId": {"__rl": True, "mode": "id", "value": table["id"]},
            "columns": {"mappingMode": "defineBelow", "value": {"word": "={{ $json.body.word }}"}},
        }
        nodes = [
            {"name": name, "type": f"n8n-nodes-base.{name}", "parameters": parameters}
            | {"id": name, "typeVersion": 1, "position": [0, 0]}
            for name, parameters in [("webhook", webhook), ("dataTable", insert)]
        ]
        nodes[0]["webhookId"] = "words"
        connections = {"webhook": {"main": [[{"node": "dataTable", "type": "main", "index": 0}]]}}
        workflow = self.call("workflows", {"name": "A", "nodes": nodes, "connections": connections})
        self.call(f"workflows/{workflow['id']}/activate", {"versionId": workflow["versionId"]})

    def write(self, client, key):
        # n8n registers the webhook some time after it has started, or activated the workflow.
        for _ in range(150):
            try:
                row = self.request("/webhook/words", {"word": key})
                return check(row["word"] == key, f"the workflow answered {row}")
            except CheckError as error:
                if "is not registered" not in str(error):
                    raise
            time.sleep(0.2)
        raise CheckError("the webhook is not registered")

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
