"""The least time that a commit can take: its messages, writes and syncs, without SQL, Raft or TLS.

The leader sends an entry to its followers and syncs its own log meanwhile. When one follower has
answered, it appends a page to its WAL without a sync, and answers the application.
"""

import itertools
import multiprocessing
import os
import select
import socket
import tempfile
import time

ENTRY = bytes(256)
WAL_FRAME = bytes(4120)
# The files are reused from their start after this many commits.
CAPACITY = 1000


def timed(count, operation):
    """The seconds for one of `count` operations."""
    began = time.perf_counter()
    for _ in range(count):
        operation()
    return (time.perf_counter() - began) / count


class Disk:
    def __init__(self, folder):
        self.log = tempfile.TemporaryFile(dir=folder, buffering=0)  # noqa: SIM115
        self.wal = tempfile.TemporaryFile(dir=folder, buffering=0)  # noqa: SIM115
        for _ in range(CAPACITY):
            self.log.write(ENTRY)
        os.fsync(self.log.fileno())
        self.count = 0

    def store(self):
        self.count = (self.count + 1) % CAPACITY
        os.pwrite(self.log.fileno(), ENTRY, self.count * len(ENTRY))
        os.fdatasync(self.log.fileno())

    def apply(self):
        os.pwrite(self.wal.fileno(), WAL_FRAME, self.count * len(WAL_FRAME))

    def measure(self, count):
        """The seconds for one entry's write and sync."""
        return timed(count, self.store)


def start(serve, *arguments):
    """Run `serve` in a process of its own, and return a socket to it."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    multiprocessing.get_context("spawn").Process(target=serve, args=(theirs, *arguments)).start()
    theirs.close()
    return ours


def follow(leader, folder):
    disk = Disk(folder)
    while leader.recv(len(ENTRY)):
        disk.store()
        leader.send(ENTRY)
        disk.apply()


def lead(application, folder, follower_count):
    disk = Disk(folder)
    stored = {start(follow, folder): 0 for _ in range(follower_count)}

    def await_answers(is_enough):
        while not is_enough():
            for follower in select.select(stored, [], [])[0]:
                follower.recv(len(ENTRY))
                stored[follower] += 1

    for index in itertools.count(1):
        if not application.recv(len(ENTRY)):
            await_answers(lambda index=index: all(n == index - 1 for n in stored.values()))
            return
        for follower in stored:
            follower.send(ENTRY)
        disk.store()
        await_answers(lambda index=index: max(stored.values(), default=index) == index)
        disk.apply()
        application.send(ENTRY)


class Floor:
    """With `nodes`, the leader is another process. Without, the caller's thread does its work."""

    def __init__(self, stack, folder, nodes):
        self.disk = Disk(folder)
        self.leader = nodes and stack.enter_context(start(lead, folder, nodes - 1))

    def commit(self):
        if self.leader:
            self.leader.send(ENTRY)
            self.leader.recv(len(ENTRY))
        else:
            self.disk.store()
            self.disk.apply()

    def measure(self, count):
        """The seconds for one commit."""
        return timed(count, self.commit)
