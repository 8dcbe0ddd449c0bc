"""Compares the CPU time of a point read among few tenants and among many (`make bench-tenants`).

Each tenant has a database with 40 tables, and the reads visit the tenants in turn. The exit status
is 1 if a read among many takes more than twice the CPU time of one among few.
"""

import argparse
import resource
import sys
import tempfile
import time
from statistics import median

import quorumlite

TABLES = 40
MAX_RATIO = 2
SCHEMA = "".join(
    f"CREATE TABLE t{n}(id INTEGER PRIMARY KEY, name TEXT, amount REAL, created TEXT);"
    f"CREATE INDEX t{n}_name ON t{n}(name);"
    f"INSERT INTO t{n} VALUES (1, 'ann', 1.5, '2027-01-01');"
    for n in range(TABLES)
)


def cpu_per_read(tenants, reads):
    """Returns the CPU time of the whole process for one read, in microseconds."""
    rounds = max(1, reads // len(tenants))
    begun = time.process_time()
    for _ in range(rounds):
        for tenant in tenants:
            tenant.query("SELECT name FROM t7 WHERE id = ?", [1])
    return (time.process_time() - begun) / (rounds * len(tenants)) * 1e6


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--few", type=int, default=30, help="the smaller number of tenants")
    parser.add_argument("--many", type=int, default=100, help="the larger number of tenants")
    parser.add_argument("--reads", type=int, default=3000, help="the reads of one measurement")
    parser.add_argument("--descriptors", type=int, default=4096, help="the limit on open files")
    options = parser.parse_args()
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (options.descriptors, hard_limit))

    with tempfile.TemporaryDirectory() as folder, quorumlite.open(folder) as node:
        tenants = [node.create_database(f"tenants/{n}") for n in range(options.many)]
        for tenant in tenants:
            tenant.execute_script(SCHEMA)
        medians = []
        for count in (options.few, options.many):
            # The first round opens the connections.
            cpu_per_read(tenants[:count], count)
            medians.append(median(cpu_per_read(tenants[:count], options.reads) for _ in range(5)))
            print(f"{count} tenants: {medians[-1]:.1f} µs of CPU time for each read")
    ratio = medians[1] / medians[0]
    print(f"ratio: {ratio:.2f} (at most {MAX_RATIO})")
    return int(ratio > MAX_RATIO)


if __name__ == "__main__":
    sys.exit(main())
