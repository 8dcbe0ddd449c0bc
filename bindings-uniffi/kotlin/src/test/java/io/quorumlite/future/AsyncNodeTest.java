package io.quorumlite.future;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.quorumlite.Config;
import io.quorumlite.Consistency;
import io.quorumlite.ExecuteResult;
import io.quorumlite.Migration;
import io.quorumlite.QuorumliteException;
import io.quorumlite.Row;
import io.quorumlite.Rows;
import io.quorumlite.Statement;
import io.quorumlite.StatementEvent;
import io.quorumlite.TransactionMode;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** In Java, to check interop. `join` ignores interrupts, hence the separate thread. */
@Timeout(value = 2, unit = TimeUnit.MINUTES, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class AsyncNodeTest {
    private static final String NUMBERS = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) ";
    private static final String ENDLESS = NUMBERS + "SELECT count(*) FROM c";
    /** Longer than the test timeout, so only cancellation stops a read. */
    private static final Duration LONG = Duration.ofHours(1);

    @TempDir Path dir;
    private AsyncNode node;

    @BeforeEach
    void open() {
        node = AsyncNode.open(new ConfigBuilder(dir.resolve("n").toString()).nodeId("java").timeout(LONG).build()).join();
        node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)").join();
    }

    @AfterEach
    void close() {
        node.close();
    }

    private static <T extends Throwable> T failure(Class<T> kind, CompletableFuture<?> future) {
        return assertInstanceOf(kind, assertThrows(CompletionException.class, future::join).getCause());
    }

    private long count() {
        return node.query("SELECT count(*) FROM t").join().getFirst().getLong(0);
    }

    @Test
    void writesAndReads() {
        assertEquals(1, node.execute("INSERT INTO t(v) VALUES (?)", "ann").join().getLastInsertRowid());
        List<ExecuteResult> results = node.executeBatch(List.of(
                new Statement("INSERT INTO t(v) VALUES (:v)", Map.of("v", 1.5)),
                new Statement("INSERT INTO t(v) VALUES (?), (?)", new byte[] {7}, null))).join();
        assertEquals(2, results.get(1).getRowsAffected());

        ReadOptions fresh = new ReadOptions().consistency(Consistency.LINEARIZABLE);
        Rows rows = node.query(new Statement("SELECT * FROM t ORDER BY id"), fresh).join();
        assertEquals(List.of("id", "v"), rows.getColumns());
        assertEquals(4, rows.size());
        assertEquals("ann", rows.get(0).getString("v"));
        assertEquals(1.5, rows.get(1).getDouble("v"));
        assertArrayEquals(new byte[] {7}, rows.get(2).getBytes(1));
        assertNull(rows.get(3).getLongOrNull("v"));

        List<Row> streamed = new ArrayList<>();
        node.queryStream(new Statement("SELECT * FROM t ORDER BY id"), streamed::add).join();
        assertEquals(rows, streamed);
    }

    @Test
    void optionsAreApplied() {
        for (int i = 0; i < 2; i++) {
            node.execute(new Statement("INSERT INTO t(v) VALUES (1)"), new WriteOptions().key("once").timeout(LONG)).join();
        }
        assertEquals(1, count());
        ReadOptions brief = new ReadOptions().timeout(Duration.ofMillis(20));
        failure(QuorumliteException.Timeout.class, node.query(new Statement(ENDLESS), brief));
        TransactionOptions reading = new TransactionOptions().readOnly(true);
        failure(QuorumliteException.class, node.transaction(reading, tx -> tx.execute("DELETE FROM t")));
        assertEquals(1, count());
    }

    @Test
    void theBuilderHasEveryOption() {
        Method[] methods = ConfigBuilder.class.getMethods();
        for (Field option : Config.class.getDeclaredFields()) {
            String name = option.getName();
            assertTrue(name.equals("dir") || Arrays.stream(methods).anyMatch(m -> m.getName().equals(name)), name);
        }
    }

    @Test
    void migratesBacksUpAndLoads() throws Exception {
        assertEquals("java", node.waitForLeader().join());
        assertEquals("java", node.members().join().getFirst().getNodeId());
        Path migrations = Files.createDirectory(dir.resolve("migrations"));
        Files.writeString(migrations.resolve("0001_first.sql"), "INSERT INTO t(v) VALUES (1);");
        node.migrate(migrations.toString()).join();
        String backup = dir.resolve("backup.db").toString();
        node.backup(backup).join();
        assertEquals(2, node.executeScript("INSERT INTO t(v) VALUES (2); INSERT INTO t(v) VALUES (3);").join().getStatements());
        node.load(backup).join();
        assertEquals(1, count());
    }

    @Test
    void errorsFailTheFuture() {
        Statement insert = new Statement("INSERT INTO t(id) VALUES (1)");
        QuorumliteException twice = failure(QuorumliteException.Constraint.class, node.executeBatch(List.of(insert, insert)));
        assertEquals("SQLITE_CONSTRAINT_PRIMARYKEY", twice.getCode());
        assertEquals(0, count());
        failure(IllegalArgumentException.class, node.query("SELECT ?", new Object()));
        node.shutdown().join();
        failure(QuorumliteException.Closed.class, node.query("SELECT 1"));
    }

    @Test
    void aTransactionRunsAgainAfterAConflict() {
        node.execute("INSERT INTO t VALUES (1, 10)").join();
        AtomicInteger runs = new AtomicInteger();
        TransactionOptions optimistic = new TransactionOptions().mode(TransactionMode.OPTIMISTIC);
        long written = node.transaction(optimistic, tx -> {
            long v = tx.query("SELECT v FROM t").join().getFirst().getLong(0);
            if (runs.incrementAndGet() == 1) node.execute("UPDATE t SET v = 20").join();
            return tx.execute("UPDATE t SET v = ?", v + 1).thenApply(_ -> v + 1);
        }).join();
        assertEquals(21, written);
        assertEquals(2, runs.get());
    }

    @Test
    void aWriteDoesNotWaitForItsOwnTransaction() {
        CompletableFuture<ExecuteResult> nested = node.transaction(tx -> {
            tx.execute("INSERT INTO t(v) VALUES (1)").join();
            return node.execute("INSERT INTO t(v) VALUES (2)");
        });
        assertEquals("CONFIG_DEADLOCK", failure(QuorumliteException.Config.class, nested).getCode());
        assertEquals(0, count());
    }

    @Test
    void aDatabaseHasTypedValuesAndReportsToTheHook() {
        AsyncDatabase ann = node.createDatabase("ann", List.of(new Migration(1, "t", "CREATE TABLE t(at)"))).join();
        assertEquals("main", ann.node().getName());
        List<StatementEvent> events = new ArrayList<>();
        node.onStatement(events::add);
        ann.executeMany("INSERT INTO t VALUES (?)", List.of(List.of(Instant.EPOCH), List.of(Instant.EPOCH))).join();
        node.onStatement(null);
        assertEquals(2, ann.queryValue(long.class, "SELECT count(*) FROM t").join());
        assertEquals(Instant.EPOCH, ann.queryOne("SELECT * FROM t").join().get("at", Instant.class));
        assertEquals(Instant.EPOCH, ann.transaction(tx -> tx.queryValue(Instant.class, "SELECT at FROM t")).join());
        assertEquals(1, events.size());
        assertEquals("ann", events.getFirst().getDatabase());
        assertTrue(events.getFirst().getDuration().toNanos() > 0);
    }

    @Test
    void failuresRollBack() {
        failure(QuorumliteException.Sql.class, node.transaction(tx -> {
            tx.execute("INSERT INTO t(v) VALUES (1)").join();
            return completedFuture(tx.query("SELECT nothing").join());
        }));
        assertEquals(0, count());

        node.transaction(tx -> {
            failure(QuorumliteException.Sql.class, tx.savepoint(
                    inner -> inner.execute("INSERT INTO t(v) VALUES (1)").thenCompose(_ -> inner.query("SELECT nothing"))));
            // Not awaited, but still committed.
            tx.execute("INSERT INTO t(v) VALUES (2)");
            return completedFuture(null);
        }).join();
        assertEquals("[{v=2}]", node.query("SELECT v FROM t").join().toString());
    }

    @Test
    void aReadEndsWithItsFuture() throws Exception {
        // More than the node's limits on concurrent queries and streams, so each must have released its place.
        for (int i = 0; i < 300; i++) {
            CompletableFuture<Rows> cancelled = node.query(ENDLESS);
            failure(TimeoutException.class, node.query(ENDLESS).orTimeout(1, TimeUnit.MILLISECONDS));
            assertTrue(cancelled.cancel(true));

            CountDownLatch flowing = new CountDownLatch(1);
            CompletableFuture<Void> stream = node.queryStream(new Statement(NUMBERS + "SELECT x FROM c"), _ -> flowing.countDown());
            flowing.await();
            assertTrue(stream.cancel(true));
        }
        assertEquals(1000, node.query(NUMBERS + "SELECT x FROM c LIMIT 1000").join().size());
    }

    @Test
    void aCancelledTransactionEndsItsStatementAndWritesNothing() {
        CompletableFuture<CompletableFuture<Rows>> begun = new CompletableFuture<>();
        TransactionOptions patient = new TransactionOptions().idleTimeout(LONG).totalTimeout(LONG);
        CompletableFuture<Rows> transaction = node.transaction(patient, tx -> {
            tx.execute("INSERT INTO t(v) VALUES (1)").join();
            CompletableFuture<Rows> read = tx.query(ENDLESS);
            begun.complete(read);
            return completedFuture(read.join());
        });
        CompletableFuture<Rows> read = begun.join();
        assertFalse(read.isDone());
        assertTrue(transaction.cancel(true));
        assertThrows(CancellationException.class, read::join);
        assertEquals(0, count());
    }

    @Test
    void aListenerGetsResultsUntilItIsCancelledOrThrows() throws InterruptedException {
        Statement query = new Statement("SELECT v FROM t");
        BlockingQueue<Rows> results = new LinkedBlockingQueue<>();
        CompletableFuture<Void> watch = node.watch(query, results::add);
        assertEquals(0, results.take().size());
        node.execute("INSERT INTO t(v) VALUES ('ann')").join();
        assertEquals("ann", results.take().getFirst().getString("v"));

        assertTrue(watch.cancel(true));
        node.execute("DELETE FROM t").join();
        assertNull(results.poll(50, TimeUnit.MILLISECONDS));
        failure(IndexOutOfBoundsException.class, node.watch(query, rows -> rows.get(0)));
    }

    @Test
    void aFeedResumesAtTheCommitWhoseListenerFailed() {
        node.createFeed("f", new FeedOptions().tables(List.of("t"))).join();
        node.execute("INSERT INTO t(v) VALUES ('ann')").join();
        AsyncFeed failed = node.feed("f").join();
        failure(IndexOutOfBoundsException.class, failed.listen(commit -> commit.getChanges().get(1)));
        assertTrue(failed.isClosed());
        failure(IllegalStateException.class, failed.listen(_ -> {}));

        AsyncFeed feed = node.feed("f").join();
        feed.listen(commit -> {
            assertEquals("ann", commit.getChanges().getFirst().getAfter().getString("v"));
            feed.ack(commit.getPosition()).join();
            feed.close();
        }).join();
        assertEquals(0, node.feeds().join().getFirst().getLag());
        node.dropFeed("f").join();
        failure(QuorumliteException.Config.class, node.feed("f"));
    }

    @Test
    void callbacksMayBlock() {
        int callers = 4 * Runtime.getRuntime().availableProcessors();
        AtomicInteger waiting = new AtomicInteger();
        CompletableFuture<Void> allWait = new CompletableFuture<>();
        List<CompletableFuture<Rows>> all = new ArrayList<>();
        for (int i = 0; i < callers; i++) {
            all.add(node.transaction(_ -> {
                if (waiting.incrementAndGet() == callers) allWait.complete(null);
                allWait.join();
                return completedFuture(node.query("SELECT 1").join());
            }));
        }
        all.forEach(CompletableFuture::join);
    }
}
