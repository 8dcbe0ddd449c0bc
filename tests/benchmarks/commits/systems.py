"""Starts the processes of one build. Each function returns the `Process` that is to be timed."""

import json
import os
import subprocess
from pathlib import Path

from http_cluster import free_addresses, running
from relay import Relay

HERE = Path(__file__).resolve().parent
MODULES = [HERE.parent / "transactions", HERE.parents[1] / "conformance"]
SECRET = "only for this benchmark"


class Process:
    """Runs `worker.py`, as the last argument of `command`, until `stack` closes."""

    def __init__(self, stack, *command, **options):
        variables = {f"QUORUMLITE_{name.upper()}": value for name, value in options.items()}
        variables["PYTHONPATH"] = os.pathsep.join(map(str, MODULES))
        self.process = subprocess.Popen(
            [*command, HERE / "worker.py"],
            env=os.environ | variables,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        stack.callback(self.process.wait)
        stack.callback(self.process.terminate)

    def start(self, *call):
        print(json.dumps(call, default=str), file=self.process.stdin, flush=True)

    def result(self):
        return json.loads(self.process.stdout.readline())

    def call(self, *call):
        self.start(*call)
        return self.result()


def plain(stack, folder, python):
    process = Process(stack, python)
    process.call("use_file", folder / "plain.db")
    process.call("create")
    return process


def native(stack, folder, python):
    process = Process(stack, python)
    process.call("open_node", folder / "node", {})
    process.call("create")
    return process


def native_follower(stack, folder, python):
    addresses = free_addresses(3)
    processes = [Process(stack, python) for _ in addresses]
    for number, (process, address) in enumerate(zip(processes, addresses, strict=True)):
        options = {"listen": address, "peers": addresses, "secret": SECRET}
        process.start("open_node", folder / f"n{number}", options)
    for process in processes:
        process.result()
    follower = next(process for process in processes if not process.call("is_leader"))
    follower.call("create")
    return follower


def under_run(stack, folder, python, *flags, **options):
    folder.mkdir(exist_ok=True)
    command = [python, "-m", "quorumlite", "run", "--database", f"{folder}/", *flags]
    return Process(stack, *command, "--", python, **options)


def run_alone(stack, folder, python):
    process = under_run(stack, folder, python)
    process.call("use_file", folder / "app.db")
    process.call("create")
    return process


def delayed(stack, address, round_trip):
    """Another address for `address`, which is `round_trip` seconds away."""
    host, port = address.split(":")
    return "{}:{}".format(*Relay(stack, (host, int(port)), round_trip).address)


def run_on_distant_leader(stack, folder, python):
    return run_on_leader(stack, folder, python, round_trip=0.002)


def run_on_leader(stack, folder, python, round_trip=0):
    addresses = free_addresses(3)
    peers = [delayed(stack, it, round_trip) if round_trip else it for it in addresses]
    shared = {"peers": ",".join(peers), "secret": SECRET}
    machines = {}
    for number, (listen, advertise) in enumerate(zip(addresses, peers, strict=True)):
        home = folder / f"n{number}"
        options = shared | {"listen": listen, "advertise": advertise}
        machines[home] = under_run(stack, home, python, "--instances", "all", **options)
    for home, process in machines.items():
        process.call("use_file", home / "app.db")

    def is_leader(home):
        command = [python, "-m", "quorumlite", "status", "--json", home / ".quorumlite"]
        status = json.loads(subprocess.check_output(command))
        return status["leader_id"] == status["node_id"]

    leader = machines[next(filter(is_leader, machines))]
    leader.call("create")
    return leader


def http_leader(stack, folder, python):
    cluster = stack.enter_context(
        running("quorumlite", Path(python).with_name("quorumlite"), 3, folder)
    )
    process = Process(stack, python)
    process.call("use_server", cluster.leader())
    return process
