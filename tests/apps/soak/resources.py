"""Measures the memory, descriptors, threads and disk space of the running system."""

import os
import shutil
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


def of_disk(disk):
    # The file system also counts deleted files that are still open.
    overhead = shutil.disk_usage(disk).used - (disk / "data" / DATABASE).stat().st_size
    return {(disk.name, "disk overhead MiB"): overhead / 2**20}


def sample(deployment):
    result = of_process("replica", deployment.replica.child.pid) | of_disk(Path("replica"))
    for machine in deployment.machines:
        result |= of_disk(machine.disk)
        owner = machine.status()["owner_pid"]
        for pid in machine.workers():
            result |= of_process(
                f"{machine.name} {'owner' if pid == owner else 'worker'} {pid}", pid
            )
    return result
