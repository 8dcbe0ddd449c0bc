"""Follows the guide from one machine to three and back, with faults in between."""

import argparse
import secrets
import shutil
import signal
import sys
from pathlib import Path

from common import CheckError, check, kill
from soak.machines import request, spawn, wait_for

from . import faults, tools
from .client import Client
from .machines import DATABASE, DIRECTORY, Machine, start_network

MIGRATION = """import sqlite3
with sqlite3.connect("config/home-assistant_v2.db") as db:
    db.execute("CREATE INDEX states_by_value ON states(state)")
print("created the index")
"""


def start_on_one_machine(first):
    (first.disk / "config/.storage").mkdir(parents=True)
    shutil.copy(Path(__file__).with_name("configuration.yaml"), first.disk / "config")
    # It trusts the proxies. Home Assistant would revert that setting if it came from the YAML file.
    shutil.copy(Path(__file__).with_name("http.json"), first.disk / "config/.storage/http")
    first.start_on_sqlite()
    client = Client(first.address, 8123)
    client.confirm()
    first.stop()
    return client


def grow(machines):
    first, secret = machines[0], secrets.token_hex(32)
    without_database = shutil.ignore_patterns("home-assistant_v2.db*")
    for other in machines[1:]:
        shutil.copytree(first.disk / "config", other.disk / "config", ignore=without_database)
    for machine in machines:
        (machine.disk / "secret").write_text(secret)
        machine.start()


def operate(machines, client):
    """The guide's commands for a running cluster."""
    active, (standby, _) = faults.settle(machines)
    standby.shell(f"quorumlite status {DIRECTORY}")
    client.confirm(tools.CADDY)
    active.shell(f"quorumlite move {DIRECTORY} {standby.name}")
    check(faults.settle(machines)[0] is standby, "the application has moved to another machine")
    client.confirm(tools.CADDY)
    check_proxies_ignore(active, client)

    (active.disk / "migrate.py").write_text(MIGRATION)
    active.shell("quorumlite run --once -- python migrate.py")
    find = "SELECT name FROM sqlite_master WHERE name = 'states_by_value'"
    found = standby.shell(f'quorumlite shell {DIRECTORY} "{find}"')
    check("states_by_value" in found, "the migration has not been replicated")

    for machine in machines:
        machine.wait_until_it_can_stop()
        machine.stop()
        machine.start()
        faults.settle(machines)
        client.confirm()


def check_proxies_ignore(standby, client):
    """Without a decoy, a proxy could find the active machine by trying to connect to each."""
    decoy = spawn("decoy", standby.inside([sys.executable, "-m", "http.server", "8123"]))
    wait_for("the decoy", lambda: request(standby.address, 8123, "GET", "/"))
    for proxy in [tools.CADDY, tools.HAPROXY] * 20:
        client.write(proxy)
    kill(decoy)


def shrink(machines, client):
    """Stops the standbys first, so that none takes over."""
    kept, standbys = faults.settle(machines)
    for machine in standbys:
        machine.stop()
    # Without a majority, `run` kills an application that waits for a last commit.
    kept.stop(statuses=(0, -signal.SIGKILL))
    kept.start_on_sqlite()
    client.server = kept.address, 8123
    client.confirm()
    kept.stop()
    return kept.disk / DATABASE


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("venv", type=Path, help="the environment that has Home Assistant")
    parser.add_argument("--faults", type=int, default=30, help="at least 6, one of each kind")
    options = parser.parse_args()
    count, venv = max(options.faults, len(faults.TARGETS)), options.venv.resolve()
    tools.require_programs()
    start_network(venv)
    tools.check_files()
    machines = [Machine(number, venv) for number in (1, 2, 3)]
    client = start_on_one_machine(machines[0])
    grow(machines)
    tools.start_servers()
    client.server = tools.HAPROXY
    with client.load():
        client.confirm()
        tools.check_monitoring()
        operate(machines, client)
        faults.check_leader_change(machines, client)
        faults.run(count, machines, client)
    client.check_file(shrink(machines, client), least_instances=count + 3)


if __name__ == "__main__":
    sys.stdout.reconfigure(line_buffering=True)
    try:
        main()
    except CheckError as error:
        sys.exit(f"FAILED: {error}\nThe logs are in {Path.cwd()}")
