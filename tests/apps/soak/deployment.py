"""The whole system: three machines, an S3 server, a webhook's receiver and a dial-out replica."""

import os
import secrets
import shutil
import subprocess
import threading
from datetime import datetime, timezone
from pathlib import Path

import quorumlite
from device_rig import SERVERS, Network, Process

from .machines import Machine, mount, request, spawn, start_router, wait_for
from .receiver import Receiver
from .shop import ACCOUNTS, DATABASES

KEPT_BACKUPS = 12
S3_PORT = 8333
NUMBERS = "WITH RECURSIVE n(i) AS (SELECT ? UNION ALL SELECT i + 1 FROM n WHERE i < ?)"


def start_s3():
    """Starts SeaweedFS. Returns the arguments that `Backups` and `Restore` share."""
    Path("s3").mkdir()
    command = (
        f"weed server -dir=s3 -ip={SERVERS} -s3 -s3.port={S3_PORT} -s3.port.iceberg=0"
        " -master.peers=none -master.volumeSizeLimitMB=256 -volume.max=64 -volume.minFreeSpace=0"
    )
    keys = {"access_key_id": "soak", "secret_access_key": secrets.token_hex()}
    env = os.environ | {f"AWS_{name.upper()}": value for name, value in keys.items()}
    spawn("s3", command.split(), env)
    wait_for("the S3 server", lambda: request(SERVERS, S3_PORT, "GET", "/healthz") is not None)
    shell = ["weed", "shell", f"-master={SERVERS}:9333", f"-filer={SERVERS}:8888"]
    subprocess.run(
        shell, input=b"s3.bucket.create -name backups\n", capture_output=True, check=True
    )
    options = {"endpoint": f"http://{SERVERS}:{S3_PORT}", **keys}
    return {"url": "s3://backups/shop", "options": options, "key": secrets.token_hex(32)}


class Replica(Process):
    """A node in another process, which several threads may call."""

    lock = threading.Lock()

    def __call__(self, expression):
        with self.lock:
            return super().__call__(expression)


class Deployment:
    def __init__(self, rows, seconds, round_trip):
        start_router()
        self.rows = rows
        self.store = start_s3()
        self.receiver = Receiver(SERVERS)
        disk_bytes = 512 * 2**20 + 500 * rows
        self.machines = [Machine(number, disk_bytes, round_trip) for number in (1, 2, 3)]
        self.peers = [machine.options["listen"] for machine in self.machines]
        # The run stands for a day, which has 24 full backups.
        self.hour = max(seconds / 24, 60)
        options = {
            "peers": self.peers,
            "secret": secrets.token_hex(32),
            "credentials": {"shop": self.receiver.secret},
            "backups": self.store | {"interval": self.hour, "keep": KEPT_BACKUPS},
            "check_interval": self.hour,
        }
        standby_peers = ",".join(machine.standby_options["listen"] for machine in self.machines)
        standby_options = {"peers": standby_peers, "secret": secrets.token_hex(32)}
        for machine in self.machines:
            machine.options |= options
            machine.standby_options |= standby_options
            machine.start()
        for machine in self.machines:
            machine.wait_until_ready()

        first = self.machines[0]
        accounts = f"{NUMBERS} INSERT INTO shop_account SELECT i, 0, '' FROM n"
        for database in DATABASES:
            if database != "main":
                first.api("PUT", f"/api/databases/{database}")
            first.migrate("0001", database)
            self.execute(database, accounts, 1, ACCOUNTS)
        self.insert_old_rows()
        webhook = {"url": self.receiver.url, "credential": "shop"}
        feed = {"tables": ["shop_account", "shop_payment"], "webhook": webhook}
        first.api("PUT", "/api/webhooks/shop", feed)
        rights = {"rights": "write", "databases": DATABASES}
        token = first.api("POST", "/api/tokens/replica", rights)["token"]
        mount("replica", disk_bytes)
        network = Network(round_trip=0.03)
        self.replica = Replica(
            Path("replica/data"), network, role="learner", join=self.peers, token=token
        )
        # The path of each database within any data directory.
        file = "node.database({!r}).query('SELECT file FROM pragma_database_list')[0][0]"
        self.files = {
            database: os.path.relpath(self.replica(file.format(database)), "replica/data")
            for database in DATABASES
        }
        self.wait_until_healthy()

    def execute(self, database, *statement):
        self.machines[0].api("POST", f"/db/execute?db={database}", [statement])

    def insert_old_rows(self):
        for done in range(0, self.rows, 20_000):
            self.execute(
                "main",
                f"{NUMBERS} INSERT INTO shop_payment(id, reference, account_id, amount)"
                f" SELECT i, format('old-%09d', i), 1 + i % {ACCOUNTS}, 0 FROM n",
                done + 1,
                min(done + 20_000, self.rows),
            )

    def find(self, state):
        """Returns a machine whose node is a "leader" or a "follower"."""
        return wait_for(
            f"a {state}", lambda: [m for m in self.machines if m.status()["state"] == state]
        )[0]

    def wait_until_healthy(self):
        """Waits until the replica, the webhook and the backups have all earlier writes."""
        status = self.find("leader").status()
        index, position = status["applied_index"], status["feeds"][0]["position"]
        for database in DATABASES:
            self.wait_for_replica(database)
        wait_for("the webhook", lambda: self.receiver.mirror.position >= position)
        wait_for("the backups", lambda: self.find("leader").status()["backup_index"] >= index)

    def wait_for_replica(self, database):
        """Compares rows, because a replica with a token does not receive every log entry."""
        sql = "SELECT coalesce(max(id), 0) FROM shop_payment"
        reply = self.find("leader").api("POST", f"/db/query?db={database}", [sql])
        last = reply["results"][0]["values"][0][0]
        has_it = f"node.database({database!r}).query({sql!r})[0][0] >= {last}"
        wait_for("the replica", lambda: self.replica(has_it))

    def copies(self, database):
        """Writes each node's copy of a database to a SQLite file, and returns the paths."""
        names = [*(machine.name for machine in self.machines), "replica"]
        paths = [Path(f"{name}-{database}.sqlite").resolve() for name in names]
        for machine, path in zip(self.machines, paths, strict=False):
            machine.wait_until_ready()
            path.write_bytes(machine.api("GET", f"/db/backup?noleader&db={database}"))
        self.replica(f"node.database({database!r}).backup({paths[-1].name!r})")
        return paths

    def restore(self, name, timestamp):
        """Restores the state at a Unix time from S3. Returns a SQLite file for each database."""
        paths = {database: Path(f"{name}-{database}.sqlite").resolve() for database in DATABASES}
        time = datetime.fromtimestamp(timestamp, timezone.utc)
        with quorumlite.open(name, restore=quorumlite.Restore(**self.store, to_time=time)) as node:
            for database, path in paths.items():
                node.database(database).backup(path)
        shutil.rmtree(name)
        return paths
