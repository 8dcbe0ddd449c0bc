"""Runs the Android library on bionic, as a device of three Linux nodes (make android-test).

docs/reference/platforms.md says what this does and does not cover.
"""

import argparse
import contextlib
import signal
from pathlib import Path

import http_cluster
import project
from device import Device, LibraryError, PanicError
from http_cluster import wait_for
from project import PackagingError, run, say
from system import Program

TIME_ZONE = "Asia/Kolkata"
OFFLINE_WRITES = [f"offline {number}" for number in range(200)]
# Large writes are sent in many groups, so that a kill can interrupt the sending.
PADDING = f"/* {'.' * 10_000} */"
KILLS_WHILE_SENDING = 3
NOTES = "SELECT text FROM note ORDER BY id"

# Each of these reaches bionic, or C code that was compiled without bionic's headers.
SAME_AS_ON_LINUX = [
    "SELECT round(exp(1) + ln(2) + sin(3) + pow(2, 0.5), 9), 1e999 - 1e999, format('%.3e', 1.5)",
    "SELECT vec_distance_l2('[0.5, 1]', '[3.5, 5]'), 'bionic' REGEXP '^b.*c$'",
    "SELECT text FROM search WHERE search MATCH 'milk'",
    # This sort is too large for memory, so it needs a temporary file.
    "SELECT count(*), max(place) FROM (SELECT rank() OVER (ORDER BY a.data) AS place "
    "FROM photo AS a, photo AS b WHERE b.rowid <= 8)",
]
PHOTOS = "SELECT count(*), sum(length(data)), max(hex(substr(data, -16))) FROM photo"


def expect(what, actual, expected):
    if actual != expected:
        raise PackagingError(f"{what}: expected {expected}, got {actual}")


def error_code(call, *arguments):
    """The code of the error with which the call fails, or None."""
    try:
        call(*arguments)
    except LibraryError as error:
        return error.code
    return None


def insert_note(text):
    # The table has no unique text, so a write that is applied twice leaves two rows.
    return f"INSERT INTO note(text) VALUES ('{text}')"


def insert_photos(count):
    numbers = f"WITH n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < {count})"
    return f"{numbers} INSERT INTO photo SELECT randomblob(50000) FROM n"


def fail_an_assertion(program):
    say("a failed assertion in C aborts the process with a message, which follows")
    with Device(program, TIME_ZONE) as device:
        expect("the exit status", device.fail_assertion(), -signal.SIGABRT)


class Scenario:
    """The steps, in their order. They share the cluster and the device's directory."""

    def __init__(self, program, cluster):
        self.program, self.cluster = program, cluster
        self.on_cluster("CREATE TABLE note(id INTEGER PRIMARY KEY, text TEXT)")
        self.on_cluster("CREATE TABLE quorumlite_append_only(name TEXT PRIMARY KEY)")
        self.on_cluster("INSERT INTO quorumlite_append_only VALUES ('note')")
        self.on_cluster("CREATE TABLE photo(data BLOB)")
        self.on_cluster("CREATE VIRTUAL TABLE search USING fts5(text)")
        self.on_cluster("INSERT INTO search VALUES ('Buy milk'), ('Call Ann')")
        self.on_cluster(insert_photos(100))
        self.on_cluster(insert_note("before joining"))
        issue = ["tokens", cluster.folder / "n1", "issue", "phone", "--rights", "write"]
        self.token = run(cluster.program, *issue, capture=True).strip()

    def on_cluster(self, sql):
        return http_cluster.sql(self.cluster.addresses[0], sql)

    @contextlib.contextmanager
    def device(self):
        join = ",".join(self.cluster.raft_addresses)
        with Device(self.program, TIME_ZONE) as device:
            device.open(self.cluster.folder / "phone", role="learner", join=join, token=self.token)
            yield device

    def join_and_read(self, device):
        say("the device joins with a token, and reads")
        expect("the first copy", device.sql(NOTES), [["before joining"]])
        for query in [PHOTOS, *SAME_AS_ON_LINUX]:
            expect(query, device.sql(query), self.on_cluster(query))
        local_time = device.sql("SELECT datetime('2020-01-01 00:00', 'localtime')")
        expect(f"the time in {TIME_ZONE}", local_time, [["2020-01-01 05:30:00"]])

    def survive_a_panic(self, device):
        say("the library catches a panic, whose message follows")
        with contextlib.suppress(PanicError):
            device.panic()
            raise PackagingError("the call did not panic: find another one that does")

    def write_online(self, device):
        say("the device and the cluster see each other's writes")
        device.sql(insert_note("from the device"))
        self.on_cluster(insert_note("from the cluster"))
        notes = [["before joining"], ["from the device"], ["from the cluster"]]
        expect("the cluster's notes", self.on_cluster(NOTES), notes)
        wait_for("the cluster's write", lambda: device.sql(NOTES) == notes)
        expect("a schema change", error_code(device.sql, "DROP TABLE note"), "FORBIDDEN_RIGHTS")

    def write_offline(self, device):
        say("the cluster stops, and the device writes to its outbox and is killed")
        for address in self.cluster.addresses:
            self.cluster.kill(address)
        for text in OFFLINE_WRITES:
            device.add_to_outbox(f"{PADDING} {insert_note(text)}")

    def read_offline(self, device):
        say("the device starts offline, with its data and its outbox, and is killed")
        expect("the third note", device.sql(f"{NOTES} LIMIT 1 OFFSET 2"), [["from the cluster"]])
        expect("pending writes", device.count_outbox(rejected=False), len(OFFLINE_WRITES))

    def write_without_the_device(self):
        say("the cluster starts, and writes without the device")
        for address in self.cluster.addresses:
            self.cluster.start(address)
        self.cluster.leader()
        self.on_cluster(insert_note("missed"))
        self.on_cluster(insert_photos(100))

    def count_arrived(self):
        [[count]] = self.on_cluster("SELECT count(*) FROM note WHERE text LIKE 'offline %'")
        return count

    def interrupt_sending(self):
        """The cluster may then have writes that the device will send again."""
        total = len(OFFLINE_WRITES)
        goal = min(self.count_arrived() + 1, total)
        with self.device():
            wait_for("an offline write to arrive", lambda: self.count_arrived() >= goal)
        say(f"the device starts, and is killed when {self.count_arrived()} of {total} have arrived")

    def catch_up(self, device):
        say("the device starts, and catches up")
        device.flush_outbox()
        expect("pending writes", device.count_outbox(rejected=False), 0)
        expect("rejected writes", device.count_outbox(rejected=True), 0)
        texts = ["before joining", "from the device", "from the cluster", "missed", *OFFLINE_WRITES]
        notes = [[text] for text in texts]
        expect("the cluster's notes", self.on_cluster(NOTES), notes)
        wait_for("the device to have the same notes", lambda: device.sql(NOTES) == notes)
        expect("the device's photos", device.sql(PHOTOS), self.on_cluster(PHOTOS))
        expect("the device's file", device.sql("PRAGMA integrity_check"), [["ok"]])
        expect("the exit status", device.exit(), 0)

    def run(self):
        with self.device() as device:
            self.join_and_read(device)
            self.survive_a_panic(device)
            self.write_online(device)
            self.write_offline(device)
        with self.device() as device:
            self.read_offline(device)
        self.write_without_the_device()
        for _ in range(KILLS_WHILE_SENDING):
            self.interrupt_sending()
        with self.device() as device:
            self.catch_up(device)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", type=Path, help="the quorumlite program for Linux")
    server = parser.parse_args().server.resolve()
    program = Program()
    fail_an_assertion(program)
    with http_cluster.running("quorumlite", server, 3) as cluster:
        Scenario(program, cluster).run()
    say("passed")


if __name__ == "__main__":
    project.main(main)
