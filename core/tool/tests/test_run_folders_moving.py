"""`run --files`: a file stays stored although its names change during the search for it."""

import contextlib
import ctypes
import os
import select
import sqlite3
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from deployments import Member
from folders import OPTIONS
from harness import HANG

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")

IN_OPEN = 0x20
CONTENT = b"the upload"
# Both are well beyond the point at which `run` warns of the search.
MIN_MOVES = 30
MIN_SECONDS = 3
STORED_COPIES = """
    SELECT count(*) FROM entry JOIN chunk ON entry = entry.id
    WHERE deleted IS NULL AND size = ? AND bytes = ? AND chunk.id < (SELECT sequence FROM state)"""


def count_copies(member: Member) -> int:
    (files,) = (member.node / "databases").glob("*.db")
    with contextlib.closing(sqlite3.connect(f"{files.as_uri()}?mode=ro", uri=True)) as db:
        return int(db.execute(STORED_COPIES, (len(CONTENT), CONTENT)).fetchone()[0])


def test_a_commit_waits_for_a_file_that_keeps_moving(single: Member) -> None:
    """Each pass reads a large file first, and the upload leaves its name during that read."""
    single.flags = list(OPTIONS)
    single.start()
    large = single.data / "large"
    large.write_bytes(bytes(16 << 20))
    single.write([1])

    def commit_and_count_copies() -> int:
        single.write([2])
        return count_copies(single)

    libc = ctypes.CDLL(None)
    with open(libc.inotify_init(), "rb", buffering=0) as opens, ThreadPoolExecutor() as pool:
        assert libc.inotify_add_watch(opens.fileno(), bytes(large), IN_OPEN) >= 0
        os.utime(large)
        opens.read(4096)
        os.utime(large)
        upload = single.data / "upload-0"
        upload.write_bytes(CONTENT)
        commit = pool.submit(commit_and_count_copies)

        moves, end = 0, time.monotonic() + MIN_SECONDS
        while not commit.done() and (moves < MIN_MOVES or time.monotonic() < end):
            if select.select([opens], [], [], 0.05)[0]:
                opens.read(4096)
                moves += 1
                # After a deletion, the next pass reads all that was written before it.
                os.utime(large)
                previous, upload = upload, single.data / f"upload-{moves}"
                upload.hardlink_to(previous)
                previous.unlink()
        assert commit.result() > 0


def test_a_link_that_is_deleted_as_it_is_opened_leaves_the_file_stored(single: Member) -> None:
    """On one core, this thread tends to run between the opening of the link and its `stat`."""
    single.flags = list(OPTIONS)
    paths = [single.data / f"upload-{number}" for number in range(20)]
    for path in paths:
        path.write_bytes(CONTENT)
    libc = ctypes.CDLL(None)
    cores = os.sched_getaffinity(0)
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(os.sched_setaffinity, 0, cores)
        os.sched_setaffinity(0, [max(cores)])
        single.start()
        for path in paths:
            opens = cleanup.enter_context(open(libc.inotify_init(), "rb", buffering=0))
            assert libc.inotify_add_watch(opens.fileno(), bytes(path), IN_OPEN) >= 0
            link = path.with_suffix(".link")
            link.hardlink_to(path)
            assert select.select([opens], [], [], HANG)[0]
            link.unlink()
    single.write([1])
    assert count_copies(single) == len(paths)
