"""Live queries on a device that sends many pending writes."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import HANG, Fleet

WRITES = 800
# The outbox sends 128 KiB at a time, so these take dozens of commits.
TEXT = "x" * 4000
# Each run has another result, and is therefore delivered.
EVERY_RUN = "SELECT count(*), random() FROM note"


@pytest.mark.slow
def test_a_live_query_does_not_run_for_each_commit_of_a_backlog(fleet: Fleet) -> None:
    fleet.server.execute("CREATE TABLE note(id TEXT PRIMARY KEY, text TEXT)")
    token = fleet.server.issue_token("phone", rights="write")
    with fleet.device(token=token, offline_writes=True) as phone:
        phone.suspend()
        for _ in range(WRITES):
            phone.execute("INSERT INTO note VALUES (uuid7(), ?)", [TEXT])
        first = fleet.server.execute("INSERT INTO note VALUES ('first', '')").index
        with ThreadPoolExecutor(1) as pool, phone.watch(EVERY_RUN) as watch:
            counts = [next(watch)[0][0]]

            def consume() -> None:
                while counts[-1] < WRITES + 2:
                    counts.append(watch.next(timeout=HANG)[0][0])

            consumer = pool.submit(consume)
            phone.resume()
            phone.outbox.flush(timeout=10 * HANG)
            commits = fleet.server.execute("INSERT INTO note VALUES ('last', '')").index - first
            consumer.result()
    assert counts[0] == WRITES
    assert set(counts[1:]) <= {WRITES + 1, WRITES + 2}
    # Without a wait, the query runs after each commit, and again after its answer.
    assert len(counts) < commits
