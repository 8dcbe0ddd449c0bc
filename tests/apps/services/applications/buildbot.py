"""Buildbot: a pool of threads stores the requests, and the steps and logs of their builds."""

import contextlib
import time
from http.client import IncompleteRead

from common import CheckError, check

from ..application import Application
from ..packages import PyPI

CONFIGURATION = """
from buildbot.plugins import schedulers, steps, util, worker
step = steps.ShellCommand(command=["echo", util.Property("reason")])
builder = util.BuilderConfig(name="echo", workernames=["local"], factory=util.BuildFactory([step]))
BuildmasterConfig = {
    "db": {"db_url": "sqlite:///state.sqlite"},
    "workers": [worker.LocalWorker("local")],
    "protocols": {"null": {}},
    "builders": [builder],
    "collapseRequests": False,
    "schedulers": [
        schedulers.ForceScheduler(name="force", builderNames=["echo"], reasonString="%(reason)s")
    ],
    "www": {"port": "tcp:PORT:interface=127.0.0.1"},
    "buildbotURL": "http://127.0.0.1:PORT/",
    "buildbotNetUsageData": None,
}
"""


class Buildbot(Application):
    title = "Buildbot"
    language = "Python"
    instances = "Only with a database server"
    packages = (PyPI("buildbot==4.3.0", "buildbot-worker==4.3.0", "buildbot-www==4.3.0"),)
    # A master is named after its host and folder. With another name, a successor would wait for
    # ten minutes before it repeats an interrupted build.
    installer = (
        "buildbot create-master --relocatable master"
        """ && echo '; m.name="ci"' >> master/buildbot.tac"""
    )
    command = "env -C master twistd --nodaemon --pidfile= --python=buildbot.tac"
    databases = ("master/state.sqlite",)
    files = ("master",)
    exclude = ("*.log", "master/workers")
    ready = "/api/v2/forceschedulers/force"
    writes = 3

    def __init__(self, home, env):
        super().__init__(home, env)
        self.headers = {"Accept": "application/json"}

    def configure(self, folder, port):
        return {}

    def create(self, folder):
        (folder / "master/master.cfg").write_text(CONFIGURATION.replace("PORT", str(self.port)))

    def write(self, client, key):
        parameters = {"builderid": "1", "reason": key}
        self.request(
            self.ready, {"jsonrpc": "2.0", "id": 1, "method": "force", "params": parameters}
        )

    def find(self, kind, query):
        """Buildbot writes an answer from a thread, and may lose its end on a busy machine."""
        for _ in range(3):
            with contextlib.suppress(IncompleteRead):
                return self.request(f"/api/v2/{kind}?{query}")[kind]
        raise CheckError(f"the list of {kind} is incomplete")

    def read(self):
        return [each["reason"] for each in self.find("buildsets", "field=reason")]

    def finish(self, keys):
        """Every request is built, including the one whose build the kill has interrupted."""
        deadlines = {}
        while waiting := self.find("buildsets", "complete=false&order=bsid&limit=1"):
            deadline = deadlines.setdefault(waiting[0]["bsid"], time.monotonic() + 90)
            check(time.monotonic() < deadline, f"a request was not built\n{waiting}")
            time.sleep(1)
        failed = self.find("buildsets", "results__ne=0")
        check(not failed, f"some builds have failed\n{failed}")
        build = self.find("builds", "order=-buildid&limit=1")[0]["buildid"]
        log = self.request(f"/api/v2/builds/{build}/steps/shell/logs/stdio/raw").decode()
        check(set(log.splitlines()) & set(keys), f"the last build has not printed a key\n{log}")
