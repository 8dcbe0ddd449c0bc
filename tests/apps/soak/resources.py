"""Measures the memory, descriptors, threads and disk space of the running system."""

import os
import shutil
import subprocess
from pathlib import Path

DATABASE = "main.db"
SYSTEM_DATABASE = "state/quorumlite.system"


def of_process(name, pid):
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    status = dict(line.split(":", 1) for line in lines)
    kibibytes = sum(int(status[field].split()[0]) for field in ("RssAnon", "VmSwap"))
    return {
        (name, "memory MiB"): kibibytes / 1024,
        (name, "descriptors"): len(os.listdir(f"/proc/{pid}/fd")),
        (name, "threads"): int(status["Threads"]),
    }


def of_disk(name, used, databases):
    overhead = used - sum(path.stat().st_size for path in databases)
    return {(name, "disk overhead MiB"): overhead / 2**20}


def sample(deployment):
    def of_node(disk, other_bytes=0):
        # The file system also counts deleted files that are still open.
        used = shutil.disk_usage(disk).used - other_bytes
        return of_disk(disk.name, used, [disk / "data" / it for it in deployment.files.values()])

    result = of_process("replica", deployment.replica.child.pid) | of_node(Path("replica"))
    for machine in deployment.machines:
        du = subprocess.run(["du", "-sB1", machine.standby_file.parent], capture_output=True)
        standby_bytes = int(du.stdout.split()[0])
        result |= of_node(machine.disk, standby_bytes)
        result |= of_disk(f"{machine.name} standby", standby_bytes, [machine.standby_file])
        roles = dict.fromkeys(machine.workers(), "worker")
        roles |= {machine.status()["owner_pid"]: "owner", machine.supervisor.pid: "run"}
        for pid in machine.processes() - {machine.gunicorn.pid}:
            result |= of_process(f"{machine.name} {roles.get(pid, 'under run')} {pid}", pid)
    return result
