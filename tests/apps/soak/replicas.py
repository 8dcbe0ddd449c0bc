"""Dial-out replicas, each in a process with its own network and disk."""

import threading
from pathlib import Path

from device_rig import Network, Process

from .machines import mount, wait_for


class Replica(Process):
    """Several threads may call it. Its messages go to NAME.log."""

    def __init__(self, name, disk_bytes, databases, **options):
        self.name = name
        self.databases = databases
        self.lock = threading.Lock()
        mount(name, disk_bytes)
        network = Network(round_trip=0.03)
        super().__init__(Path(name, "data"), network, node_id=name, role="learner", **options)

    def start(self):
        command = self.command
        self.command = ["sh", "-c", f'exec "$@" 2>> {self.name}.log', "sh", *command]
        super().start()
        self.command = command

    def __call__(self, expression):
        with self.lock:
            return super().__call__(expression)

    def wait_for_writes(self, leader):
        """Compares rows, because a replica with a token does not receive every log entry."""
        sql = "SELECT coalesce(max(id), 0) FROM shop_payment"
        for database in self.databases:
            reply = leader.api("POST", f"/db/query?db={database}", [sql])
            last = reply["results"][0]["values"][0][0]
            has_it = f"node.database({database!r}).query_value({sql!r}, confirmed=True) >= {last}"
            wait_for(f"the {self.name}", lambda has_it=has_it: self(has_it))

    def rejected_writes(self):
        """Waits for the outcome of all writes in the outbox."""
        self("node.outbox.flush()")
        return self("[str(write.error) for write in node.outbox.rejected()]")
