"""Measures the memory, descriptors, threads and disk space of the running system."""

import contextlib
import os
import shutil
import subprocess
from collections import Counter
from pathlib import Path

from .checks import WAL_MIB, query
from .shop import uploads

DATABASE = "main.db"
SYSTEM_DATABASE = "state/quorumlite.system"
# Rows and partly used pages make the stored files larger than their content.
STORAGE_FACTOR = 1.15


def database_of(path):
    """The part of a file's name that a database shares with its WAL and its other files."""
    return os.path.basename(path).partition(".")[0]


def open_files(pid):
    paths = []
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            paths.append(os.readlink(link))
    return paths


def of_descriptors(paths, active, idle):
    """Counts those of the tenants separately, because their number follows the requests."""
    counts = Counter(map(database_of, paths))
    of_active = [counts.pop(database_of(file), 0) for file in active]
    of_idle = [counts.pop(database_of(file), 0) for file in idle]
    return {
        "descriptors": counts.total(),
        "descriptors of one tenant": max(of_active, default=0),
        "descriptors of idle tenants": sum(of_idle),
    }


def of_process(pid, tenant_files):
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    status = dict(line.split(":", 1) for line in lines)
    kibibytes = sum(int(status[field].split()[0]) for field in ("RssAnon", "VmSwap"))
    result = {"memory MiB": kibibytes / 1024, "threads": int(status["Threads"])}
    return result | of_descriptors(open_files(pid), *tenant_files())


def size(path):
    try:
        return os.stat(path).st_size
    except FileNotFoundError:
        return 0


def of_node(used, directory, files, active):
    """Only an active tenant may have a WAL. Whatever an idle one has counts as overhead."""
    databases = sum(size(directory / file) for file in files)
    wals = sum(min(size(directory / f"{file}-wal"), WAL_MIB * 2**20) for file in active)
    return {"disk overhead MiB": (used - databases - wals) / 2**20}


def of_standby(used, database, folder):
    """docs/guides/folders.md: a file is stored twice, and a deleted or replaced one is kept."""
    present = sum(map(size, uploads.paths(folder).values()))
    sql = "SELECT total(size) FROM upload_history WHERE action IN ('delete', 'replace')"
    ((kept,),) = query(database, sql)
    stored = sum(map(size, Path(f"{database}.quorumlite/databases").glob("*.db")))
    return {
        "disk overhead MiB": (used - size(database) - stored - present) / 2**20,
        "excess of stored files MiB": (stored - STORAGE_FACTOR * (present + kept)) / 2**20,
    }


def sample(deployment):
    """Maps (process or machine, measurement) to a number."""
    files, tenants = deployment.files, deployment.tenants

    def tenant_files():
        """Those of the active and of the idle tenants. The sets change during a sample."""
        active = tenants.active()
        idle = set(tenants.names) - active
        return [files[name] for name in active], [files[name] for name in idle]

    def of_disk(disk, other_bytes=0):
        # The file system also counts deleted files that are still open.
        used = shutil.disk_usage(disk).used - other_bytes
        active, _ = tenant_files()
        return of_node(used, disk / "data", files.values(), active)

    # The device's process is killed too often to show a leak.
    replica = of_process(deployment.replica.child.pid, tenant_files) | of_disk(Path("replica"))
    subjects = {"replica": replica, "device": of_disk(Path("device"))}
    for machine in deployment.machines:
        du = subprocess.run(["du", "-sB1", machine.standby_file.parent], capture_output=True)
        used = int(du.stdout.split()[0])
        subjects[machine.name] = of_disk(machine.disk, used)
        subjects[f"{machine.name} standby"] = of_standby(
            used, machine.standby_file, machine.uploads
        )
        roles = dict.fromkeys(machine.workers(), "worker")
        roles |= {machine.status()["owner_pid"]: "owner", machine.supervisor.pid: "run"}
        for pid in machine.processes() - {machine.gunicorn.pid}:
            name = f"{machine.name} {roles.get(pid, 'under run')} {pid}"
            subjects[name] = of_process(pid, tenant_files)
    return {
        (subject, measurement): value
        for subject, values in subjects.items()
        for measurement, value in values.items()
    }
