"""What a run records, and the checks on it. Each check yields a message for each violation."""

import contextlib
import itertools
import math
import sqlite3
import struct
from collections import Counter, defaultdict
from dataclasses import dataclass
from statistics import median

from common import content

from .shop import DATABASES, uploads

# docs/concepts/consistency.md: after any other error, a write has no effect.
COMMIT_UNKNOWN = "SQLITE_IOERR_COMMIT_UNKNOWN"
# The test has killed the device during this write.
KILLED = "killed"
MAYBE_APPLIED = {
    "TIMEOUT_MAYBE_APPLIED",
    "STOPPED_MAYBE_APPLIED",
    "PEER_TIMEOUT",
    COMMIT_UNKNOWN,
    "disconnected",
    "aborted",
    "no response",
    KILLED,
}
DEVICE_PREFIX = "device-"
COLUMNS = {
    "shop_account": ("id", "balance", "note"),
    "shop_payment": ("id", "reference", "account_id", "amount"),
}
# How much each measurement may grow: a fraction, or a fixed amount if that is more.
# A request in progress has a connection, which takes 8 descriptors.
GROWTH = {"memory MiB": (0.1, 2), "descriptors": (0, 16), "threads": (0, 4)}
# The full cache of connections to the tenants would otherwise allow a leak of 20 MiB.
MAX_MEMORY_GROWTH_MIB = 8
# docs/reference/limits.md: 64 MiB for the Raft log and the WAL, and 16 MiB of ballast. Each
# further database has its own WAL.
DISK_OVERHEAD_MIB, WAL_MIB = 80, 8
# docs/reference/limits.md: an active database takes about 25 descriptors, and an idle one none.
TENANT_DESCRIPTORS = 25
# The database of the replicated files keeps the free pages of large ones that were overwritten.
STORED_FILES_EXCESS_MIB = 8


@dataclass
class Request:
    client: str
    machine: str
    start: float
    end: float
    writes: str | None = None  # The reference of the payment that it creates.
    code: str | None = None  # Why it failed.
    message: str = ""
    database: str = "main"


@dataclass
class DeviceRead:
    """How many of the device's own writes it has found in one database."""

    database: str
    state: str
    restarted: bool  # Whether this is the first read after a kill.
    accepted: int  # How many the outbox has accepted so far.
    rows: int
    distinct: int
    confirmed: int  # The rows without the pending writes.


@dataclass
class Permission:
    """Errors that may occur during a fault."""

    machines: list[str]
    clients: str
    codes: list[str]
    start: float
    end: float = math.inf

    def covers(self, request):
        return (
            request.machine in self.machines
            and self.clients in request.client
            and request.code in self.codes
            and request.end >= self.start
            and request.start <= self.end
        )


@dataclass
class Limit:
    """The longest time during a fault in which no request of a client may succeed on `machines`."""

    machines: list[str]
    client: str
    seconds: float
    start: float
    end: float

    def __str__(self):
        return f"{self.client} on {' or '.join(self.machines)}"

    def longest_pause(self, requests):
        times = [
            request.end
            for request in requests
            if request.machine in self.machines
            and request.client == self.client
            and request.code is None
            and self.start < request.end < self.end
        ]
        return max(b - a for a, b in itertools.pairwise([self.start, *sorted(times), self.end]))


class Mirror:
    """The rows that webhook requests describe. It skips repeated IDs (docs/guides/changes.md)."""

    def __init__(self):
        self.rows = {}
        self.position = 0
        self.seen = {}
        self.violations = []

    def receive(self, request_id, message):
        digest = hash(repr(message))
        if request_id in self.seen:
            if self.seen[request_id] != digest:
                self.violations.append(f"the request {request_id} was repeated with another body")
            return
        self.seen[request_id] = digest
        for commit in message["payload"]:
            if self.position and commit["index"] != self.position + 1:
                self.violations.append(f"position {commit['index']} followed {self.position}")
            self.position = commit["index"]
            # The migration's RESET is ignored: reading the table again would hide earlier losses.
            for event in commit["events"]:
                if event["op"] in ("INSERT", "UPDATE", "DELETE"):
                    self.apply(event["table"], event.get("before"), event.get("after"))

    def apply(self, table, before, after):
        before, after = (row and tuple(row[it] for it in COLUMNS[table]) for row in (before, after))
        if before and self.rows.pop((table, before[0]), before) != before:
            self.violations.append(f"a change of row {before[0]} of {table} is missing")
        if after:
            if (table, after[0]) in self.rows:
                self.violations.append(f"row {after[0]} of {table} was inserted twice")
            self.rows[table, after[0]] = after


def query(path, sql):
    """Reads a copy of the database with Python's own SQLite."""
    with contextlib.closing(sqlite3.connect(f"{path.as_uri()}?mode=ro", uri=True)) as database:
        return database.execute(sql).fetchall()


def failures(requests, permissions):
    for request in requests:
        if request.code in (None, KILLED):
            continue
        if not any(permission.covers(request) for permission in permissions):
            seconds = request.end - request.start
            yield f"{request.client} on {request.machine}, after {seconds:.1f} s: {request.message}"


def pauses(requests, limits):
    for limit in limits:
        if (pause := limit.longest_pause(requests)) > limit.seconds:
            yield f"{limit} paused for {pause:.1f} s, above {limit.seconds:.1f} s"


def moved(requests):
    if len({request.machine for request in requests if request.code is None}) < 2:
        yield "fewer than two machines acknowledged a write"


def written(requests, databases):
    """Without a client's write, the checks of a database would compare only its setup."""
    found = {r.database for r in requests if "write" in r.client and r.code is None}
    yield from (f"no client has written to {name}" for name in databases if name not in found)


def exactly_once(path, requests, old_rows, time=math.inf):
    """The database has the writes acknowledged before `time`, and no failed or later ones."""
    required, possible = set(), set()
    for request in requests:
        if request.writes and request.start <= time and request.code in (None, *MAYBE_APPLIED):
            possible.add(request.writes)
            # The outbox acknowledges a write before it sends it, and is flushed at the end.
            applied = math.inf if request.client == "outbox" else request.end
            if request.code is None and applied <= time:
                required.add(request.writes)
    if not required:
        yield "no write succeeded"
    required.update(f"old-{number + 1:09}" for number in range(old_rows))
    found = Counter(row[0] for row in query(path, "SELECT reference FROM shop_payment"))
    yield from (f"{name} was lost" for name in required - found.keys())
    yield from (f"{name} was applied {n} times" for name, n in found.items() if n > 1)
    yield from (f"{name} should not exist" for name in found.keys() - required - possible)

    sums = dict(query(path, "SELECT account_id, sum(amount) FROM shop_payment GROUP BY 1"))
    for account, balance in query(path, "SELECT id, balance FROM shop_account"):
        if balance != sums.get(account, 0):
            yield f"the balance of account {account} is not the sum of its payments"
    yield from (line for (line,) in query(path, "PRAGMA integrity_check") if line != "ok")


def same_content(path, *copies):
    schema = "SELECT sql FROM sqlite_master ORDER BY name"
    expected = content(path), query(path, schema)
    for copy in copies:
        if (content(copy), query(copy, schema)) != expected:
            yield f"{copy} differs from {path}"


def in_each(copies, check):
    """Runs `check(database, copy)` for many databases, and names them in its violations."""
    for database, copy in copies.items():
        yield from (f"{database}: {violation}" for violation in check(database, copy))


def versions(name, digest, new_name, new_digest, files):
    """The names and digests that a row's file may have while an announced change is unfinished."""
    yield name, digest
    if new_name == uploads.DELETED:
        yield name, None
    elif new_digest == uploads.ANY:
        yield name, files.get(name, digest)
    elif new_name:
        yield new_name, new_digest


def files_match(rows, files, interrupted=False):
    """Each row has its exact file. Only an interrupted upload may leave a change unfinished."""
    without_row = set(files)
    for name, digest, *announced in rows:
        allowed = (
            list(versions(name, digest, *announced, files)) if interrupted else [(name, digest)]
        )
        without_row -= {path for path, _ in allowed}
        if not any(files.get(path) == expected for path, expected in allowed):
            yield f"{name} has the wrong content" if name in files else f"{name} is missing"
    # The application writes one file at a time.
    if len(without_row) > (1 if interrupted else 0):
        yield f"these files have no row: {', '.join(sorted(without_row))}"


def final_files(database, folder):
    violations = files_match(query(database, uploads.ROWS), uploads.digests(folder))
    yield from (f"{folder}: {violation}" for violation in violations)
    done = {action for (action,) in query(database, "SELECT action FROM upload_history")}
    yield from (f"no upload has run `{action}`" for action in uploads.ACTIONS if action not in done)


def takeovers(inventories, requests):
    """Each instance of the standby application has found the file of every row at its start."""
    for inventory in inventories:
        for violation in files_match(inventory["rows"], inventory["files"], interrupted=True):
            yield f"{inventory['machine']} at {inventory['time']:.3f}: {violation}"
    served = sorted((r for r in requests if r.code is None), key=lambda request: request.end)
    for old, new in itertools.pairwise(served):
        times = (it["time"] for it in inventories if it["machine"] == new.machine)
        if old.machine != new.machine and not any(old.start < time < new.end for time in times):
            yield f"{new.machine} took over at {new.end:.3f} without an inventory"


def device_reads(reads):
    """The device sees each write that it has accepted once, whether that is pending or not."""
    for read in reads:
        if not read.accepted == read.rows == read.distinct:
            yield f"the device does not see each of its writes once: {read}"
    offline = [read for read in reads if read.state == "cut off" and read.restarted]
    if not any(read.confirmed < read.rows for read in offline):
        yield "the device never restarted offline with pending writes"
    if not any(read.confirmed for read in reads):
        yield "the device never saw one of its writes confirmed"


def device_order(path):
    sql = f"SELECT reference FROM shop_payment WHERE reference GLOB '{DEVICE_PREFIX}*' ORDER BY id"
    for (first,), (second,) in itertools.pairwise(query(path, sql)):
        if first > second:
            yield f"{first} was applied before {second}"


def webhook(path, mirror):
    yield from mirror.violations
    # Rows that have not changed since the feed was created have zeros in these columns.
    expected = {
        (table, row[0]): row
        for table, changed in (("shop_account", "balance"), ("shop_payment", "amount"))
        for row in query(path, f"SELECT {', '.join(COLUMNS[table])} FROM {table} WHERE {changed}")
    }
    for table, row in {key for key, _ in expected.items() ^ mirror.rows.items()}:
        yield f"row {row} of {table} differs"


def system_database(path, requests):
    """Only its idempotency keys may grow. The node has locked it, so this reads the header."""
    with path.open("rb") as file:
        page_size, pages, free_pages = struct.unpack(">16xH10xI4xI", file.read(40))
    used = (pages - free_pages) * page_size
    keys = {request.writes for request in requests if request.client == "http write"}
    if not 0 < used <= 4 * 2**20 + 300 * len(keys):
        yield f"{path} uses {used:,} bytes, with {len(keys)} idempotency keys"


def level(key, values):
    """Summarizes the values of one measurement, so that a leak raises the result."""
    subject, measurement = key
    # A large upload has its own mapping while it is in the log's cache. The small commits that it
    # has displaced leave free space in the heap, which glibc keeps. So memory rises for that time.
    has_large_commits = measurement == "memory MiB" and subject.split()[1:2] == ["run"]
    return min(values) if has_large_commits else median(values)


def trends(samples):
    """For each measurement, its level in the second and in the last quarter of the samples."""
    series = defaultdict(list)
    for sample in samples:
        for key, value in sample.items():
            series[key].append(value)
    quarter = len(samples) // 4
    return {
        key: (level(key, values[quarter : 2 * quarter]), level(key, values[-quarter:]))
        for key, values in series.items()
        if len(values) == len(samples)
    }


def flat(samples):
    """Each sample maps (process or machine, measurement) to a number."""
    if any(sample.keys() != samples[0].keys() for sample in samples):
        yield "a process ended without a fault"
    for (subject, measurement), (early, late) in trends(samples).items():
        if measurement == "disk overhead MiB":
            # The standby application's files are a database. The device has tenants beside "east".
            databases = 2 if "standby" in subject else 1 if subject == "device" else len(DATABASES)
            limit = DISK_OVERHEAD_MIB + WAL_MIB * (databases - 1)
        elif measurement == "excess of stored files MiB":
            limit = STORED_FILES_EXCESS_MIB
        elif measurement == "descriptors of one tenant":
            limit = TENANT_DESCRIPTORS
        elif measurement == "descriptors of idle tenants":
            # A scrub or a backup opens every database for a moment.
            late = min(sample[subject, measurement] for sample in samples[len(samples) // 2 :])
            limit = 0
        else:
            fraction, amount = GROWTH[measurement]
            limit = early + max(min(early * fraction, MAX_MEMORY_GROWTH_MIB), amount)
        if late > limit:
            yield f"{subject}: {measurement} went from {early:.0f} to {late:.0f}, above {limit:.0f}"
