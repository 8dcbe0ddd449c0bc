package io.quorumlite.future;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.quorumlite.Migration;
import io.quorumlite.QuorumliteException;
import io.quorumlite.Statement;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CountDownLatch;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Sessions, locks, queued writes, backups and membership from Java. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class AsyncHandlesTest {
    private static AsyncNode open() {
        AsyncNode node = AsyncNode.open(":memory:").join();
        Migration seed = AsyncNode.migration(2, "seed", tx -> tx.execute("INSERT INTO t VALUES (1)"));
        node.migrate(List.of(new Migration(1, "table", "CREATE TABLE t(a)"), seed)).join();
        return node;
    }

    private static List<Long> values(AsyncNode node) {
        List<Long> values = new ArrayList<>();
        TransactionOptions reading = new TransactionOptions().readOnly(true);
        node.transaction(reading, tx -> tx.queryStream(new Statement("SELECT a FROM t"), row -> values.add(row.getLong(0)))).join();
        return values;
    }

    private static String code(CompletableFuture<?> future) {
        return ((QuorumliteException) assertThrows(CompletionException.class, future::join).getCause()).getCode();
    }

    @Test
    void aSessionRunsTransactionsAsSql() {
        try (AsyncNode node = open(); AsyncSession session = node.session(new SessionOptions().timeout(Duration.ofMinutes(1)))) {
            session.execute("BEGIN").join();
            session.execute("INSERT INTO t VALUES (?)", 7).join();
            assertTrue(session.inTransaction());
            assertEquals(2, session.getLastInsertRowid());
            assertEquals(List.of(1L), values(node));
            session.execute("COMMIT").join();
            assertEquals(List.of(1L, 7L), values(node));
        }
    }

    @Test
    void aLockExcludesOthersUntilItCloses() {
        try (AsyncNode node = open()) {
            AsyncLock lock = node.lock("job").join();
            try (lock) {
                assertNull(node.tryLock("job").join());
                assertEquals(lock.getToken(), node.lockHolder("job").join().getToken());
                assertTrue(node.lock("job").cancel(false));
            }
            lock.lost().join();
            assertEquals("LOCK_LOST", code(node.executeBatch(List.of(new Statement(lock.getGuard()), new Statement("DELETE FROM t")))));
            assertTrue(node.lock("job").join().getToken() > lock.getToken());
        }
    }

    @Test
    void aQueuedWriteReachesAFeedAndABackup() {
        try (AsyncNode node = open(); AsyncNode copy = open()) {
            node.createFeed("all").join();
            AsyncQueuedWrite write = node.enqueue("INSERT INTO t VALUES (?)", 2).join();
            node.flush().join();
            assertEquals(1, write.result().join().getRowsAffected());
            assertEquals("t", node.feed("all").join().next().join().getChanges().getFirst().getTable());
            ByteArrayOutputStream bytes = new ByteArrayOutputStream();
            node.backup(bytes, new BackupOptions().compress(true)).join();
            assertEquals(0x1f, bytes.toByteArray()[0]);
            copy.load(new ByteArrayInputStream(bytes.toByteArray())).join();
            assertEquals(List.of(1L, 2L), values(copy));
        }
    }

    @Test
    void membershipChanges() throws Exception {
        try (AsyncTestCluster cluster = AsyncTestCluster.start(2, config -> config.timeout(Duration.ofSeconds(30))).join()) {
            int leader = cluster.leader().join();
            AsyncNode a = cluster.getNodes().get(leader);
            AsyncNode b = cluster.getNodes().get(1 - leader);
            String id = b.status().getNodeId();
            CountDownLatch event = new CountDownLatch(1);
            a.events(_ -> event.countDown());
            a.demote(id, true).join();
            assertFalse(code(a.transferLeadership(id)).isEmpty());
            a.promote(id).join();
            a.transferLeadership(id, Duration.ofSeconds(30)).join();
            event.await();
            b.removeMember(a.status().getNodeId(), true).join();
            assertEquals(1, b.members().join().size());
        }
    }
}
