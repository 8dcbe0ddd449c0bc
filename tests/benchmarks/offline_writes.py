"""Measures a device with many pending writes (`make bench-offline-writes`).

A point read is compared with one that has no pending writes. Sending the writes is compared with
another build, whose Python is the first argument. Each figure is printed with PASS or FAIL, and the
exit status is 1 if any fails.
"""

import argparse
import json
import random
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

import quorumlite

READ_TARGET = 1.5
SEND_TARGET = 2
ROUNDS = 5
ROWS = 20_000
READS = 20_000
INSERT = "INSERT INTO note VALUES (?, ?)"


def seconds(work):
    start = time.perf_counter()
    work()
    return time.perf_counter() - start


def note(key):
    return key, "x" * 200


def measure(folder, writes):
    """Return the seconds of each phase. This uses only calls that version 0.3.0 has too."""
    keys = [random.randbytes(16).hex() for _ in range(ROWS + writes)]
    with quorumlite.open(
        folder / "server", listen="127.0.0.1:0", secret="only for this benchmark"
    ) as server:
        server.execute("CREATE TABLE note(id TEXT PRIMARY KEY, text TEXT)")
        server.execute_batch([(INSERT, note(key)) for key in keys[:ROWS]])
        options = {
            "role": "learner",
            "join": [server.status().address],
            "token": server.issue_token("phone", rights="write"),
        }
        with quorumlite.open(folder / "device", **options) as device:

            def read():
                for key in random.choices(keys[:ROWS], k=READS):
                    device.query("SELECT text FROM note WHERE id = ?", [key])

            def add():
                for key in keys[ROWS:]:
                    device.outbox.add(INSERT, note(key))

            def send():
                device.resume()
                device.outbox.flush(timeout=600)

            device.suspend()
            read()
            phases = {"read": read, "add": add, "read with pending": read, "send": send}
            times = {name: seconds(work) for name, work in phases.items()}
        assert server.query("SELECT count(*) FROM note")[0][0] == len(keys)
    return times


def measure_with(python):
    command = [python, __file__, *sys.argv[1:], "--one-round"]
    return json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("baseline", help="the Python of the other build")
    parser.add_argument("--dir", type=Path, help="where the databases are made")
    parser.add_argument("--writes", type=int, default=1000, help="how many are pending")
    parser.add_argument("--one-round", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.one_round:
        with tempfile.TemporaryDirectory(dir=arguments.dir) as folder:
            print(json.dumps(measure(Path(folder), arguments.writes)))
        return

    # The builds alternate, so that the machine's drift affects both.
    pairs = [
        (measure_with(arguments.baseline), measure_with(sys.executable)) for _ in range(ROUNDS)
    ]
    read = median(new["read with pending"] / new["read"] for _, new in pairs)
    send = median(new["send"] / old["send"] for old, new in pairs)
    add = median(new["add"] / old["add"] for old, new in pairs)
    figures = [
        ("a point read, against no pending writes", read, READ_TARGET),
        ("sending the writes, against the baseline", send, SEND_TARGET),
    ]
    for name, ratio, target in figures:
        verdict = "PASS" if ratio <= target else "FAIL"
        print(f"{verdict} {name}: {ratio:.2f} (target: at most {target})")
    print(f"     adding a write, against the baseline: {add:.2f}")
    sys.exit(any(ratio > target for _, ratio, target in figures))


if __name__ == "__main__":
    main()
