"""Reports the memory and threads of an idle node, on Linux (`make bench-idle`).

Each launch is a new process that opens one node, writes and reads a row, and waits. The figures are
medians of what the package adds to the interpreter. "Resident" includes the library's code, which
processes share; "anonymous" does not. With a baseline, the exit status is 1 if the wheel needs more
than 10 % more memory or starts more threads.
"""

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path
from statistics import median

NODES = {
    "standalone": {},
    "cluster of one": {"listen": "127.0.0.1:0", "secret": "measure an idle node"},
}
# For each field of /proc/PID/status: its label, its divisor and the highest ratio that passes.
FIELDS = {
    "VmRSS": ("resident MiB", 1024, 1.1),
    "RssAnon": ("anonymous MiB", 1024, 1.1),
    "Threads": ("threads", 1, 1.0),
}
PROGRAM = """
import time

def report():
    with open("/proc/self/status") as status:
        print(status.read())

report()
import quorumlite
with quorumlite.open("data", **{options}) as node:
    node.execute("CREATE TABLE t AS SELECT 1")
    node.query("SELECT * FROM t")
    time.sleep(2)
    report()
"""


def launch(installed, options):
    """Returns the growth of each field in one process."""
    with tempfile.TemporaryDirectory() as folder:
        command = [sys.executable, "-S", "-c", PROGRAM.format(options=options)]
        env = {"PYTHONPATH": installed}
        lines = subprocess.check_output(command, cwd=folder, env=env, text=True).splitlines()
    growth = {}
    for field in FIELDS:
        before, after = (int(line.split()[1]) for line in lines if line.startswith(f"{field}:"))
        growth[field] = after - before
    return growth


def measure(wheel, launches):
    """Installs a wheel and returns the median growth for each kind of node and each field."""
    medians = {}
    with tempfile.TemporaryDirectory() as installed:
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-index"]
        subprocess.run([*pip, "--target", installed, wheel], check=True)
        for node, options in NODES.items():
            runs = [launch(installed, options) for _ in range(launches)]
            medians |= {(node, field): median(run[field] for run in runs) for field in FIELDS}
    return medians


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("wheel", type=Path)
    parser.add_argument("--baseline", type=Path, help="a wheel to compare with")
    parser.add_argument("--launches", type=int, default=5)
    args = parser.parse_args()
    baseline = args.baseline and measure(args.baseline, args.launches)
    failed = False
    for (node, field), value in measure(args.wheel, args.launches).items():
        label, divisor, limit = FIELDS[field]
        line = f"{node:16}{label:15}{value / divisor:6.1f}"
        if baseline:
            other = baseline[node, field]
            ratio = value / other
            failed |= ratio > limit
            verdict = "FAIL" if ratio > limit else "pass"
            line += f"   baseline {other / divisor:5.1f}   ratio {ratio:.2f}   {verdict}"
        print(line)
    sys.exit(failed)


if __name__ == "__main__":
    main()
