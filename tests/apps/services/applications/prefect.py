"""Prefect's server: an asynchronous API and several background services share one database."""

import itertools
import time

from common import CheckError, check

from ..application import Application
from ..packages import PyPI

PAGE = 200


class Prefect(Application):
    title = "Prefect"
    language = "Python"
    instances = "Only with PostgreSQL and Redis"
    packages = (PyPI("prefect==3.9.9"),)
    command = "prefect server start"
    databases = ("home/prefect.db",)
    ready = "/api/ready"
    writes = 3

    def configure(self, folder, port):
        return {
            "PREFECT_HOME": str(folder / "home"),
            "PREFECT_SERVER_API_PORT": str(port),
            "PREFECT_SERVER_ANALYTICS_ENABLED": "false",
            "PREFECT_SERVER_UI_ENABLED": "false",
        }

    def request(self, path, body=None):
        """Repeats a request after status 503, as Prefect's client does.

        The server gives that status for "database is locked", which is frequent on plain SQLite.
        """
        deadline = time.monotonic() + 120
        while True:
            try:
                return super().request(path, body)
            except CheckError as error:
                if "status 503" not in str(error) or time.monotonic() > deadline:
                    raise
                time.sleep(0.3)

    def set_up(self):
        self.flow = self.request("/api/flows/", {"name": "flow"})["id"]

    def write(self, client, key):
        """Reports what a worker reports while it runs a flow."""
        run = self.request("/api/flow_runs/", {"flow_id": self.flow, "name": key})
        self.set_state(run, "RUNNING")
        line = {"name": "flow", "level": 20, "message": key, "timestamp": run["created"]}
        self.request("/api/logs/", [line | {"flow_run_id": run["id"]}])
        self.set_state(run, "COMPLETED")

    def set_state(self, run, state):
        answer = self.request(f"/api/flow_runs/{run['id']}/set_state", {"state": {"type": state}})
        check(answer["status"] == "ACCEPT", f"the state {state} was refused\n{answer}")

    def find(self, kind):
        for offset in itertools.count(0, PAGE):
            page = self.request(f"/api/{kind}/filter", {"limit": PAGE, "offset": offset})
            yield from page
            if len(page) < PAGE:
                return

    def read(self):
        logged = {line["message"] for line in self.find("logs")}
        runs = [run for run in self.find("flow_runs") if run["state_type"] == "COMPLETED"]
        return [run["name"] for run in runs if run["name"] in logged]

    def search(self, key):
        runs = self.request("/api/flow_runs/filter", {"flow_runs": {"name": {"like_": key}}})
        return [run["name"] for run in runs]
