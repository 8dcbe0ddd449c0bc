"""The whole system: three machines, an S3 server, a webhook's receiver, a replica and a device."""

import json
import os
import secrets
import shutil
import subprocess
from datetime import UTC, datetime
from pathlib import Path

import quorumlite
from device_rig import SERVERS

from .machines import Machine, request, spawn, start_router, wait_for
from .receiver import Receiver
from .replicas import Replica
from .shop import ACCOUNTS, APPEND_ONLY, DATABASES, FIRST_PAYMENT, LAST_WINS, first_payment
from .tenants import Tenants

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


def copy_path(folder, database):
    Path(folder).mkdir(parents=True, exist_ok=True)
    return Path(folder, f"{database.replace('/', '-')}.sqlite").resolve()


class Deployment:
    def __init__(self, rows, tenants, seconds, round_trip):
        start_router()
        Path("inventories").mkdir()
        self.tenants = Tenants(tenants)
        self.databases = [*DATABASES, *self.tenants.names]
        self.rows = rows
        self.store = start_s3()
        self.receiver = Receiver(SERVERS)
        disk_bytes = 2**30 + 500 * rows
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
            self.execute(database, APPEND_ONLY)
            self.execute(database, LAST_WINS)
        self.insert_old_rows()
        for database in DATABASES:
            self.execute(database, FIRST_PAYMENT, first_payment(database))
        first.manage_tenants("create", tenants)
        # The path of each database within any data directory.
        self.files = json.loads(Path("files.json").read_text())
        webhook = {"url": self.receiver.url, "credential": "shop"}
        feed = {"tables": ["shop_account", "shop_payment"], "webhook": webhook}
        first.api("PUT", "/api/webhooks/shop", feed)
        self.replica = self.start_replica("replica", disk_bytes, DATABASES)
        on_device = ["east", *self.tenants.of_device]
        self.device = self.start_replica("device", disk_bytes, on_device, offline_writes=True)
        self.wait_until_healthy()

    def start_replica(self, name, disk_bytes, databases, **options):
        rights = {"rights": "write", "databases": databases}
        token = self.machines[0].api("POST", f"/api/tokens/{name}", rights)["token"]
        return Replica(name, disk_bytes, databases, join=self.peers, token=token, **options)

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
        self.replica.wait_for_writes(self.find("leader"))
        wait_for("the webhook", lambda: self.receiver.mirror.position >= position)
        wait_for("the backups", lambda: self.find("leader").status()["backup_index"] >= index)

    def copies(self, database):
        """Writes each node's and replica's copy of a database to a file, and returns the paths."""
        paths = []
        for machine in self.machines:
            paths.append(copy_path(f"copies/{machine.name}", database))
            paths[-1].write_bytes(machine.api("GET", f"/db/backup?noleader&db={database}"))
        for replica in self.replica, self.device:
            if database in replica.databases:
                paths.append(copy_path(f"copies/{replica.name}", database))
                replica(f"node.database({database!r}).backup({str(paths[-1])!r})")
        return paths

    def live_files(self, database):
        return [machine.directory / self.files[database] for machine in self.machines]

    def restore(self, name, timestamp):
        """Restores the state at a Unix time from S3. Returns a SQLite file for each database."""
        paths = {database: copy_path(f"copies/{name}", database) for database in self.databases}
        time = datetime.fromtimestamp(timestamp, UTC)
        restore = quorumlite.Restore(**self.store, to_time=time)
        with quorumlite.open(name, restore=restore) as node:
            for database, path in paths.items():
                node.database(database).backup(path)
        shutil.rmtree(name)
        return paths

    def inventories(self):
        """What each instance of the standby application has found at its start."""
        return [json.loads(path.read_text()) for path in sorted(Path("inventories").glob("*.json"))]
