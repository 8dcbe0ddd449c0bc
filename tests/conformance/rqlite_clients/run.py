"""Tests rqlite's released clients against three nodes (make http-clients-test).

Each client is a program that takes a user, a password and the nodes' addresses. It first checks
ordinary use through every node. Then it inserts numbered rows into `writes` until it is stopped,
and prints the number of each row that its library reports as written. Meanwhile this script kills
and restarts leaders. In the end, every node must have every printed row.
"""

import argparse
import contextlib
import os
import subprocess
import sys
from pathlib import Path

from http_cluster import PASSWORD, USER, running, sql, wait_for

HERE = Path(__file__).resolve().parent
# The writes that each client must complete before the next kill or restart.
WRITES_PER_STEP = 30


class Client:
    def __init__(self, name, command, cluster):
        self.name = name
        self.output = cluster.folder / f"{name}.acknowledged"
        # rqdb has no option for credentials, but its HTTP library reads this file.
        netrc = cluster.folder / f"{name}.netrc"
        netrc.write_text(f"machine 127.0.0.1 login {USER} password {PASSWORD}\n")
        with self.output.open("w") as output, (cluster.folder / f"{name}.log").open("w") as log:
            self.process = subprocess.Popen(
                [*command, USER, PASSWORD, *cluster.addresses],
                env=os.environ | {"NETRC": str(netrc), "no_proxy": "*"},
                stdout=output,
                stderr=log,
            )
        self.log = Path(log.name)

    def acknowledged(self):
        return {int(line) for line in self.output.read_text().split("\n")[:-1]}

    def has_written(self, count):
        if self.process.poll() is not None:
            raise RuntimeError(f"{self.name} failed:\n{self.log.read_text()}")
        return len(self.acknowledged()) >= count

    def close(self):
        self.process.kill()
        self.process.wait()


def wait_for_writes(clients):
    goals = {client: len(client.acknowledged()) + WRITES_PER_STEP for client in clients}
    for client, goal in goals.items():
        wait_for(f"writes of {client.name}", client.has_written, goal)


def verify(cluster, clients):
    """Compares each node's own copy with the acknowledgements. Returns the number of failures."""
    sql(cluster.leader(), "INSERT INTO writes VALUES ('end', 0)")
    for address in cluster.addresses:
        wait_for("replication", sql, address, "SELECT 1 FROM writes WHERE client = 'end'", "none")
    failures = 0
    for client in clients:
        select = ["SELECT number FROM writes WHERE client = ?", client.name]
        copies = [[n for (n,) in sql(address, select, "none")] for address in cluster.addresses]
        acknowledged = client.acknowledged()
        lost = sorted(acknowledged - acknowledged.intersection(*copies))
        # A library that resends after a broken connection may insert a row twice.
        duplicates = len(copies[0]) - len(set(copies[0]))
        print(
            f"{client.name}: {len(acknowledged)} acknowledged, {duplicates} duplicated, "
            + (f"{len(lost)} LOST, such as {lost[:5]}" if lost else "0 lost")
        )
        failures += bool(lost)
    return failures


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("built", type=Path, help="the folder with the compiled Go client")
    parser.add_argument("--system", choices=["quorumlite", "rqlite"], default="quorumlite")
    parser.add_argument("--kills", type=int, default=3)
    args = parser.parse_args()
    python = [sys.executable, HERE / "client.py"]
    commands = {name: [*python, name] for name in ["pyrqlite", "aiorqlite", "rqdb"]}
    commands["rqlite-js"] = ["node", HERE / "client.mjs"]
    commands["gorqlite"] = [args.built / "gorqlite"]

    with running(args.system, args.program, 3) as cluster:
        sql(cluster.leader(), "CREATE TABLE writes (client TEXT, number INTEGER)")
        with contextlib.ExitStack() as stack:
            clients = [
                stack.enter_context(contextlib.closing(Client(name, command, cluster)))
                for name, command in commands.items()
            ]
            wait_for_writes(clients)
            print("All clients passed the checks of ordinary use.", flush=True)
            for _ in range(args.kills):
                leader = cluster.leader()
                print(f"Killing the leader at {leader}.", flush=True)
                cluster.kill(leader)
                wait_for_writes(clients)
                cluster.start(leader)
                wait_for_writes(clients)
        failures = verify(cluster, clients)
    print(f"{len(clients) - failures} passed, {failures} failed")
    sys.exit(bool(failures))


if __name__ == "__main__":
    main()
