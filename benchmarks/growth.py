"""The tables of `make bench-growth`."""

from figures import number, table

USUAL = {
    "per_second": "rows a second",
    "p50_us": "p50 in µs",
    "p99_us": "p99 in µs",
    "cpu_us": "µs of CPU a row",
    "wakeups": "wake-ups a row",
    "allocations": "allocations a row",
    "anonymous_mib": "MiB after it",
}
SIZE = {"database_mb": "MB with indexes", **USUAL, "read_p50_us": "read p50 in µs"}
IDLE = {
    **USUAL,
    "idle_resident_mib": "idle: MiB resident",
    "idle_threads": "threads",
    "idle_wakeups_per_second": "wake-ups a second",
}
AXES = {
    "ordered": ("A table with two indexes, keys in order; 64 callers", "MB", SIZE),
    "random": ("A table with two indexes, keys at random; 64 callers", "MB", SIZE),
    "callers": ("Callers", "callers", USUAL),
    "rows": ("Rows of one statement; one caller", "rows", USUAL),
    "batch": ("Statements of one batch; one caller", "statements", USUAL),
    "values": ("The size of a value; one caller", "bytes", USUAL),
    "voters": ("Voters, each in a process; 64 callers", "voters", IDLE),
    "learners": ("Learners beside three voters; 64 callers", "learners", IDLE),
    "nodes": ("Standalone nodes in one process; a caller each", "nodes", IDLE),
    "open": ("Transactions that are open and idle; 64 callers that update", "open", USUAL),
}


def growth(results):
    yield results.environment()
    for axis, (title, across, columns) in AXES.items():
        yield f"### {title}\n"
        points = results.of(axis)
        rows = [[f"{m['at']:,}", *(number(m.get(name)) for name in columns)] for m in points]
        yield table([across, *columns.values()], rows) if rows else "Not measured.\n"
        yield from (f"Failed at {m['at']:,}: {m['failed']}.\n" for m in points if "failed" in m)
