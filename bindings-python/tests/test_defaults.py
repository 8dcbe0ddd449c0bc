"""What an application gets without choosing any option, on the test cluster and on one node."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG
from quorumlite import aio, dbapi2
from quorumlite.testing import AsyncCluster, Cluster


def test_threads_use_row_ids_without_conflicts_across_a_failover(
    quorumlite_cluster: Cluster,
) -> None:
    cluster = quorumlite_cluster
    cluster.nodes[0].execute_script("CREATE TABLE parent(a); CREATE TABLE child(parent);")
    old = cluster.leader()
    cluster.stop(old)
    assert cluster.leader() != old
    running = [node for node in cluster.nodes if not node.closed]

    def insert_family(number: int) -> None:
        with running[number % 2].transaction(timeout=HANG) as tx:
            parent = tx.execute("INSERT INTO parent VALUES (1)").last_insert_rowid
            tx.execute("INSERT INTO child VALUES (?)", [parent])

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(insert_family, range(80)))
    cluster.restart()
    assert cluster.nodes[old].query_value("SELECT count(DISTINCT parent) FROM child") == 80


def test_a_stop_also_disconnects_the_handles_of_the_application() -> None:
    async def main() -> None:
        async with (
            await AsyncCluster.start(timeout=HANG) as cluster,
            aio.open(cluster.urls[1], timeout=HANG) as own,
        ):
            await cluster.stop(1)
            assert own.status().suspended
            await cluster.nodes[0].execute("CREATE TABLE t(a)")
            await cluster.restart(1)
            assert await own.query_value("SELECT count(*) FROM t") == 0

    asyncio.run(main())


def test_a_thread_does_not_wait_for_its_own_transaction(node: quorumlite.Node) -> None:
    calls = [
        lambda: node.execute("DELETE FROM t"),
        lambda: node.database("main").execute_batch(["DELETE FROM t"]),
        lambda: node.execute_many("DELETE FROM t", [[]]),
        lambda: node.execute_script("DELETE FROM t"),
        lambda: node.migrate([(1, "empty", "DELETE FROM t")]),
        node.transaction,
    ]
    with ThreadPoolExecutor(1) as threads:
        with node.transaction() as tx:
            tx.execute("INSERT INTO t VALUES (1, 'own')")
            for call in calls:
                with pytest.raises(quorumlite.ConfigError) as raised:
                    call()
                assert (raised.value.code, raised.value.maybe_applied) == ("CONFIG_DEADLOCK", False)
            with node.transaction(read_only=True) as reader:
                assert reader.query_value("SELECT count(*) FROM t") == 0
            other = threads.submit(node.execute, "INSERT INTO t VALUES (2, 'other')")
        other.result()
    assert node.execute("DELETE FROM t").rows_affected == 2


def test_only_the_task_of_a_transaction_is_refused(tmp_path: Path) -> None:
    async def main() -> None:
        async with aio.open(tmp_path) as node:
            await node.execute("CREATE TABLE t(a)")
            async with node.transaction() as tx:
                await tx.execute("INSERT INTO t VALUES (1)")
                other = asyncio.create_task(node.execute("INSERT INTO t VALUES (2)"))
                await asyncio.sleep(0)
                with pytest.raises(quorumlite.ConfigError, match="its own caller"):
                    await node.execute("INSERT INTO t VALUES (3)")
            await other
            assert await node.query("SELECT a FROM t") == [(1,), (2,)]

    asyncio.run(main())


def test_a_write_that_times_out_in_flight_may_be_applied(quorumlite_cluster: Cluster) -> None:
    leader = quorumlite_cluster.leader()
    node = quorumlite_cluster.nodes[leader]
    node.execute("CREATE TABLE t(a)")

    def insert_and_lose_the_majority() -> None:
        with node.transaction(timeout=2) as tx:
            tx.execute("INSERT INTO t VALUES (1)")
            for follower in {0, 1, 2} - {leader}:
                quorumlite_cluster.stop(follower)

    with pytest.raises(quorumlite.Error) as raised:
        insert_and_lose_the_majority()
    quorumlite_cluster.restart()
    # Whether the commit had reached the leader's log depends on when that noticed the outage.
    assert raised.value.maybe_applied or node.query("SELECT * FROM t") == []
    assert not (raised.value.maybe_applied and raised.value.retryable)


def test_the_level_of_a_node_applies_to_its_drivers() -> None:
    with Cluster.start(consistency="session", read_leases=False, timeout=HANG) as cluster:
        ann = cluster.nodes[0].create_database("ann")
        ann.execute_script("CREATE TABLE t(a); INSERT INTO t VALUES (1)")
        cluster.stop(1)
        cluster.stop(2)
        with closing(dbapi2.connect(ann)) as connection:
            assert connection.execute("SELECT a FROM t").fetchall() == [(1,)]


def test_a_cluster_may_have_one_node() -> None:
    with Cluster.start(1, timeout=HANG) as cluster:
        cluster.nodes[0].execute("CREATE TABLE t AS SELECT 7")
        cluster.stop(0)
        cluster.restart()
        assert cluster.nodes[cluster.leader()].query_value("SELECT * FROM t") == 7
