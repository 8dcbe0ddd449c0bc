"""Starts PostgreSQL from Debian's package, with its default settings."""

import os
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

from relay import Relay

# PostgreSQL refuses to run as root.
USER = "postgres" if os.geteuid() == 0 else None


def programs():
    """Return the directory of the newest installed version."""
    found = [file.parent for file in Path("/usr/lib/postgresql").glob("*/bin/initdb")]
    if not found:
        raise SystemExit("run `apt-get install postgresql`, or leave it out with --systems")
    return max(found, key=lambda folder: float(folder.parent.name))


def start(stack, folder, standbys, delay=0):
    """Start a primary and its standbys, one of them synchronous. Return the socket directory.

    Clients and standbys reach the primary at port 5432, with a round trip of `delay` seconds.
    """
    # A private directory with a short path. No server listens on TCP.
    sockets = stack.enter_context(tempfile.TemporaryDirectory(prefix="postgres-"))
    account = {"user": USER, "group": USER, "extra_groups": []} if USER else {}
    if USER:
        shutil.chown(folder, USER)
        shutil.chown(sockets, USER)

    def run(program, *arguments):
        command = [programs() / program, *arguments]
        return subprocess.check_output(command, cwd=folder, text=True, **account)

    def launch(i, port, settings):
        options = f"-p {port} -k {sockets} -c listen_addresses= {settings}"
        run("pg_ctl", "start", "-D", f"data{i}", "-l", f"log{i}", "-o", options)
        stack.callback(run, "pg_ctl", "stop", "-D", f"data{i}", "-m", "immediate")

    port = 5431 if delay else 5432
    primary = ["-h", sockets, "-p", str(port), "-U", "postgres"]
    run("initdb", "-D", "data0", "-U", "postgres", "-A", "trust", "--no-locale", "--no-sync")
    launch(0, port, "-c synchronous_standby_names='ANY 1 (*)'" if standbys else "")
    if delay:
        Relay(stack, f"{sockets}/.s.PGSQL.{port}", delay, f"{sockets}/.s.PGSQL.5432")
    for i in range(1, standbys + 1):
        run("pg_basebackup", *primary, "-D", f"data{i}", "-R", "-c", "fast", "--no-sync")
        launch(i, 5432 + i, f"-c primary_conninfo='host={sockets} port=5432 user=postgres'")
    ready = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"
    deadline = time.monotonic() + 60
    while int(run("psql", *primary, "-XAtc", ready)) < standbys:
        if time.monotonic() > deadline:
            raise RuntimeError("PostgreSQL's standbys did not connect")
        time.sleep(0.1)
    return sockets
