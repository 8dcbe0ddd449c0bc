package io.quorumlite.future

import io.quorumlite.BackupSummary
import io.quorumlite.CheckReport
import io.quorumlite.Config
import io.quorumlite.ContentHash
import io.quorumlite.Event
import io.quorumlite.ExecuteResult
import io.quorumlite.FeedInfo
import io.quorumlite.LockHolder
import io.quorumlite.LogLevel
import io.quorumlite.LogRecord
import io.quorumlite.Member
import io.quorumlite.Migration
import io.quorumlite.MigrationProgress
import io.quorumlite.MigrationReport
import io.quorumlite.Node
import io.quorumlite.Quorumlite
import io.quorumlite.Recovery
import io.quorumlite.Rights
import io.quorumlite.Row
import io.quorumlite.Rows
import io.quorumlite.ScriptSummary
import io.quorumlite.Statement
import io.quorumlite.Status
import io.quorumlite.TokenInfo
import java.io.InputStream
import java.io.OutputStream
import java.time.Duration
import java.util.concurrent.CompletableFuture
import java.util.concurrent.CompletionStage
import java.util.function.Consumer
import java.util.function.Function
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.withContext

/**
 * The Java API of [Node], with a [CompletableFuture] for each suspending call.
 *
 * Futures fail with [io.quorumlite.QuorumliteException] or [IllegalArgumentException]. `cancel` and
 * `orTimeout` stop a read, but a cancelled write **may still be applied**. Cancelling a derived future
 * (`thenApply`) does not affect the call. Concurrent calls are unordered. A chained stage may block
 * on another future. A null or omitted duration has the same default as in [Node].
 *
 * Each method links to its Kotlin counterpart, which lists the errors. `join` wraps them in a
 * `CompletionException`.
 *
 * @property node the underlying Kotlin node.
 */
public class AsyncNode(public val node: Node) : AutoCloseable {
    /**
     * Runs one write, with positional parameters: see [Node.execute].
     *
     * ```java
     * long id = node.execute("INSERT INTO person(name) VALUES (?)", "ann").join().getLastInsertRowid();
     * ```
     */
    public fun execute(sql: String, vararg params: Any?): CompletableFuture<ExecuteResult> =
        execute(Statement(sql, params.asList()))

    /** Runs one write; a [Statement] may have named parameters too. */
    @JvmOverloads
    public fun execute(statement: Statement, options: WriteOptions = WriteOptions()): CompletableFuture<ExecuteResult> =
        calls.promise { node.execute(statement, options.timeout, options.key) }

    /**
     * Runs several statements as one write, all or nothing, with a result for each. See [Node.executeBatch].
     *
     * ```java
     * String insert = "INSERT INTO person(name) VALUES (?)";
     * node.executeBatch(List.of(new Statement(insert, "ann"), new Statement(insert, "bob"))).join();
     * ```
     */
    @JvmOverloads
    public fun executeBatch(
        statements: List<Statement>,
        options: WriteOptions = WriteOptions(),
    ): CompletableFuture<List<ExecuteResult>> = calls.promise { node.executeBatch(statements, options.timeout, options.key) }

    /**
     * Runs an SQL script: see [Node.executeScript].
     *
     * ```java
     * node.executeScript("CREATE TABLE tag(name TEXT); INSERT INTO tag VALUES ('new');").join();
     * ```
     */
    @JvmOverloads
    public fun executeScript(script: String, timeout: Duration? = null): CompletableFuture<ScriptSummary> =
        calls.promise { node.executeScript(script, timeout.toKotlin()) }

    /** Runs the SQL script in a file: see [Node.executeScriptFile]. */
    @JvmOverloads
    public fun executeScriptFile(path: String, timeout: Duration? = null): CompletableFuture<ScriptSummary> =
        calls.promise { node.executeScriptFile(path, timeout.toKotlin()) }

    /**
     * Queues a write: see [Node.enqueue]. Await this future before the next call to keep their order.
     *
     * ```java
     * node.enqueue("INSERT INTO person(name) VALUES (?)", "ann").join();
     * node.flush().join();
     * ```
     */
    public fun enqueue(sql: String, vararg params: Any?): CompletableFuture<AsyncQueuedWrite> =
        enqueue(Statement(sql, params.asList()))

    /** Queues a write; a [Statement] may have named parameters too. */
    @JvmOverloads
    public fun enqueue(statement: Statement, options: WriteOptions = WriteOptions()): CompletableFuture<AsyncQueuedWrite> =
        calls.promise { AsyncQueuedWrite(node.enqueue(statement, options.timeout, options.key), calls) }

    /** Waits for the queued writes: see [Node.flush]. */
    @JvmOverloads
    public fun flush(timeout: Duration? = null): CompletableFuture<Void?> = calls.completion { node.flush(timeout.toKotlin()) }

    /**
     * Runs a query, with positional parameters. The result is limited to 64 MiB. See [Node.query].
     *
     * ```java
     * for (Row row : node.query("SELECT name FROM person WHERE id = ?", 1).join()) {
     *     System.out.println(row.get("name"));
     * }
     * ```
     */
    public fun query(sql: String, vararg params: Any?): CompletableFuture<Rows> = query(Statement(sql, params.asList()))

    /** Runs a query. The result is limited to 64 MiB. */
    @JvmOverloads
    public fun query(statement: Statement, options: ReadOptions = ReadOptions()): CompletableFuture<Rows> =
        calls.promise { node.query(statement, options.consistency, options.maxStaleness, options.timeout) }

    /**
     * Calls [each] for every row of a result of any size: see [Node.queryStream]. An exception from
     * it stops the read and fails the future.
     *
     * ```java
     * node.queryStream(new Statement("SELECT name FROM person"), row -> System.out.println(row.get("name"))).join();
     * ```
     */
    @JvmOverloads
    public fun queryStream(
        statement: Statement,
        options: ReadOptions = ReadOptions(),
        each: Consumer<Row>,
    ): CompletableFuture<Void?> =
        calls.completion {
            node.queryStream(statement, options.consistency, options.maxStaleness, options.timeout, null).streamTo(each)
        }

    /**
     * Calls [listener] with each result of a live query, one at a time: see [Node.watch]. It may block. Cancel
     * the future to stop. The future fails if the query fails, [listener] throws or the node closes.
     *
     * ```java
     * var watching = node.watch(new Statement("SELECT name FROM person"), rows -> System.out.println(rows.size()));
     * // Later:
     * watching.cancel(false);
     * ```
     */
    public fun watch(statement: Statement, listener: Consumer<Rows>): CompletableFuture<Void?> =
        calls.completion { node.watch(statement).deliverTo(listener) }

    /**
     * Runs [work] in a transaction, commits when its stage completes, and returns the stage's
     * value: see [Node.transaction]. **[work] may run more than once.** It may block on `join`. An
     * exception, a failed stage or cancellation before the commit rolls back.
     *
     * ```java
     * node.transaction(tx -> {
     *     long balance = tx.query("SELECT balance FROM account WHERE id = 1").join().get(0).getLong(0);
     *     return tx.execute("UPDATE account SET balance = ? WHERE id = 1", balance - 30);
     * }).join();
     * ```
     */
    @JvmOverloads
    public fun <T> transaction(
        options: TransactionOptions = TransactionOptions(),
        work: Function<AsyncTransaction, out CompletionStage<T>>,
    ): CompletableFuture<T> =
        calls.promise(CoroutineStart.DEFAULT) {
            with(options) {
                node.transaction(retries, readOnly, consistency, mode, timeout, idleTimeout, totalTimeout, key) {
                    runWork(it, work)
                }
            }
        }

    /**
     * Opens a SQLite-style connection, which accepts BEGIN and COMMIT as SQL: see [Node.session].
     *
     * ```java
     * try (AsyncSession session = node.session()) {
     *     session.execute("BEGIN").join();
     *     session.execute("INSERT INTO person(name) VALUES (?)", "ann").join();
     *     session.execute("COMMIT").join();
     * }
     * ```
     */
    @JvmOverloads
    public fun session(options: SessionOptions = SessionOptions()): AsyncSession =
        with(options) {
            AsyncSession(node.session(consistency, timeout, idleTimeout, totalTimeout, after, transactionMode), calls)
        }

    /**
     * Waits for a cluster-wide lock: see [Node.lock]. After a cancellation the lock is not held.
     *
     * ```java
     * try (AsyncLock lock = node.lock("cleanup").join()) {
     *     // The guard makes the batch fail if the lock was lost.
     *     Statement delete = new Statement("DELETE FROM person WHERE name IS NULL");
     *     node.executeBatch(List.of(new Statement(lock.getGuard()), delete)).join();
     * }
     * ```
     */
    @JvmOverloads
    public fun lock(name: String, options: LockOptions = LockOptions()): CompletableFuture<AsyncLock> =
        calls.promise<AsyncLock>(abandoned = { it.release() }) { AsyncLock(node.lock(name, options.ttl, options.timeout), calls) }

    /** Like [lock], but returns null if the lock is held. See [Node.tryLock]. */
    @JvmOverloads
    public fun tryLock(name: String, options: LockOptions = LockOptions()): CompletableFuture<AsyncLock?> =
        calls.promise<AsyncLock?>(abandoned = { it?.release() }) {
            node.tryLock(name, options.ttl, options.timeout)?.let { AsyncLock(it, calls) }
        }

    /** Returns the holder of a lock, or null: see [Node.lockHolder]. */
    public fun lockHolder(name: String): CompletableFuture<LockHolder?> = calls.promise { node.lockHolder(name) }

    /**
     * Calls [listener] with a lock's holder or null, now and after each change. Cancel the future to stop. See
     * [Node.watchLock].
     */
    public fun watchLock(name: String, listener: Consumer<LockHolder?>): CompletableFuture<Void?> =
        calls.completion { node.watchLock(name).deliverTo(listener) }

    /** Creates a feed, unless it exists with the same definition: see [Node.createFeed]. */
    @JvmOverloads
    public fun createFeed(name: String, options: FeedOptions = FeedOptions()): CompletableFuture<Void?> =
        calls.completion { node.createFeed(name, options.tables, options.snapshot, options.maxBytes, options.webhook) }

    /** Deletes a feed and its records. See [Node.dropFeed]. */
    public fun dropFeed(name: String): CompletableFuture<Void?> = calls.completion { node.dropFeed(name) }

    /** Lets a cluster that was restored from a backup send the webhook of the feed [name]. See [Node.resumeFeed]. */
    public fun resumeFeed(name: String): CompletableFuture<Void?> = calls.completion { node.resumeFeed(name) }

    /** Lists the feeds with their positions and lag. See [Node.feeds]. */
    public fun feeds(): CompletableFuture<List<FeedInfo>> = calls.promise { node.feeds() }

    /**
     * Opens a consumer, which starts after the last acknowledgement: see [Node.feed].
     *
     * ```java
     * node.createFeed("audit").join();
     * AsyncFeed feed = node.feed("audit").join();
     * feed.listen(commit -> {
     *     System.out.println(commit.getChanges());
     *     feed.ack(commit.getPosition()).join();
     * }).join();
     * ```
     */
    public fun feed(name: String): CompletableFuture<AsyncFeed> =
        calls.promise<AsyncFeed>(abandoned = { it.close() }) { AsyncFeed(node.feed(name), calls) }

    /**
     * Applies a folder's migration files, named like `0001_people.sql`: see [Node.migrate].
     *
     * ```java
     * List<Long> applied = node.migrate("migrations").join().getApplied();
     * ```
     */
    @JvmOverloads
    public fun migrate(folder: String, dryRun: Boolean = false, timeout: Duration? = null): CompletableFuture<MigrationReport> =
        calls.promise { node.migrate(folder, dryRun, timeout.toKotlin()) }

    /** Applies migrations, which are SQL or [code][migration]: see [Node.migrate]. */
    @JvmOverloads
    public fun migrate(
        migrations: List<Migration>,
        dryRun: Boolean = false,
        timeout: Duration? = null,
    ): CompletableFuture<MigrationReport> = calls.promise { node.migrate(migrations, dryRun, timeout.toKotlin()) }

    /** Lists the databases: see [Node.databases]. */
    public fun databases(): CompletableFuture<List<String>> = calls.promise { node.databases() }

    /** Returns a handle on one database: see [Node.database]. */
    public fun database(name: String): CompletableFuture<AsyncNode> = calls.promise { AsyncNode(node.database(name)) }

    /** Creates a database on all nodes: see [Node.createDatabase]. */
    @JvmOverloads
    public fun createDatabase(name: String, migrations: String? = null): CompletableFuture<AsyncNode> =
        calls.promise { AsyncNode(node.createDatabase(name, migrations)) }

    /** Deletes a database on all nodes and devices: see [Node.dropDatabase]. */
    public fun dropDatabase(name: String): CompletableFuture<Void?> = calls.completion { node.dropDatabase(name) }

    /** Applies a folder of migrations to many databases: see [Node.migrateDatabases]. */
    @JvmOverloads
    public fun migrateDatabases(
        pattern: String,
        migrations: String,
        progress: Consumer<MigrationProgress>? = null,
    ): CompletableFuture<Int> = calls.promise { node.migrateDatabases(pattern, migrations) { progress?.accept(it) } }

    /**
     * Writes an online backup to a file: see [Node.backup].
     *
     * ```java
     * long bytes = node.backup("backup.db", new BackupOptions().overwrite(true)).join().getBytes();
     * ```
     */
    @JvmOverloads
    public fun backup(path: String, options: BackupOptions = BackupOptions()): CompletableFuture<BackupSummary> =
        calls.promise { with(options) { node.backup(path, format, overwrite, vacuum, compress, after, progress::accept) } }

    /** Writes an online backup to a stream, and leaves it open. */
    @JvmOverloads
    public fun backup(to: OutputStream, options: BackupOptions = BackupOptions()): CompletableFuture<BackupSummary> =
        calls.promise { with(options) { node.backup(to, format, vacuum, compress, after, progress::accept) } }

    /**
     * Replaces the database on all nodes with an SQLite file: see [Node.load].
     *
     * ```java
     * node.load("backup.db").join();
     * ```
     */
    public fun load(path: String): CompletableFuture<BackupSummary> = calls.promise { node.load(path) }

    /** Replaces the database on all nodes with a stream's content: see [Node.load]. */
    public fun load(from: InputStream): CompletableFuture<BackupSummary> = calls.promise { node.load(from) }

    /** Whether this process runs the node, as opposed to calling the process that does. */
    public fun isOwner(): Boolean = node.isOwner()

    /**
     * Returns the state of this node and its cluster, without waiting.
     *
     * ```java
     * String leader = node.status().getLeaderId();
     * ```
     */
    public fun status(): Status = node.status()

    /**
     * Calls [listener] with each event from now on, until the node closes or the future is cancelled. It may block.
     *
     * ```java
     * node.events(event -> System.out.println(event.getMessage()));
     * ```
     */
    public fun events(listener: Consumer<Event>): CompletableFuture<Void?> =
        // Unlike `deliverTo`, this subscribes before it returns.
        calls.completion { node.events().collect { withContext(Dispatchers.IO) { listener.accept(it) } } }

    /** Returns this node's metrics in Prometheus's text format; never waits. */
    public fun metricsText(): String = node.metricsText()

    /** Lists the cluster's members and checks whether each is reachable. */
    public fun members(): CompletableFuture<List<Member>> = calls.promise { node.members() }

    /** Waits for a leader and returns its ID: see [Node.waitForLeader]. */
    @JvmOverloads
    public fun waitForLeader(timeout: Duration? = null): CompletableFuture<String> =
        calls.promise { node.waitForLeader(timeout.toKotlin()) }

    /** Makes a voter the leader: see [Node.transferLeadership]. */
    @JvmOverloads
    public fun transferLeadership(nodeId: String, timeout: Duration? = null): CompletableFuture<Void?> =
        calls.completion { node.transferLeadership(nodeId, timeout.toKotlin()) }

    /** Makes a learner a voter: see [Node.promote]. */
    @JvmOverloads
    public fun promote(nodeId: String, timeout: Duration? = null): CompletableFuture<Void?> =
        calls.completion { node.promote(nodeId, timeout.toKotlin()) }

    /** Makes a voter a learner: see [Node.demote]. */
    @JvmOverloads
    public fun demote(nodeId: String, force: Boolean = false, timeout: Duration? = null): CompletableFuture<Void?> =
        calls.completion { node.demote(nodeId, force, timeout.toKotlin()) }

    /** Removes a member from the cluster: see [Node.removeMember]. */
    @JvmOverloads
    public fun removeMember(nodeId: String, force: Boolean = false, timeout: Duration? = null): CompletableFuture<Void?> =
        calls.completion { node.removeMember(nodeId, force, timeout.toKotlin()) }

    /** Removes this node from the cluster: see [Node.leave]. */
    @JvmOverloads
    public fun leave(force: Boolean = false, timeout: Duration? = null): CompletableFuture<Void?> =
        calls.completion { node.leave(force, timeout.toKotlin()) }

    /** Keeps this many voters automatically, or stops doing so with null: see [Node.keepVoters]. */
    @JvmOverloads
    public fun keepVoters(
        voters: Int?,
        replaceAfter: Duration? = null,
        removeAfter: Duration? = null,
        timeout: Duration? = null,
    ): CompletableFuture<Void?> =
        calls.completion { node.keepVoters(voters, replaceAfter.toKotlin(), removeAfter.toKotlin(), timeout.toKotlin()) }

    /** Resets the cluster's clock to the leader's: see [Node.resetClock]. */
    @JvmOverloads
    public fun resetClock(timeout: Duration? = null): CompletableFuture<Void?> =
        calls.completion { node.resetClock(timeout.toKotlin()) }

    /** Hashes this node's database, to compare replicas: see [Node.contentHash]. */
    public fun contentHash(): CompletableFuture<ContentHash> = calls.promise { node.contentHash() }

    /** The durable outbox of this node's directory. */
    public fun outbox(): AsyncOutbox = AsyncOutbox(node.outbox, calls)

    /** Disconnects from the cluster until [resume]: see [Node.suspend]. */
    public fun suspend(): CompletableFuture<Void?> = calls.completion { node.suspend() }

    /** Ends a suspension. The node reconnects and catches up in the background. See [Node.resume]. */
    public fun resume(): CompletableFuture<Void?> = calls.completion { node.resume() }

    /** Returns a token with which one device replicates some databases: see [Node.issueToken]. */
    @JvmOverloads
    public fun issueToken(
        name: String,
        rights: Rights = Rights.READ,
        expires: Duration? = null,
        databases: List<String>? = null,
    ): CompletableFuture<String> = databases?.toList().let { calls.promise { node.issueToken(name, rights, expires.toKotlin(), it) } }

    /** Revokes a token and disconnects its device. See [Node.revokeToken]. */
    public fun revokeToken(name: String): CompletableFuture<Void?> = calls.completion { node.revokeToken(name) }

    /** Lists the device tokens by name, including expired ones. See [Node.tokens]. */
    public fun tokens(): CompletableFuture<List<TokenInfo>> = calls.promise { node.tokens() }

    /** Whether this handle is closed or closing. */
    public val isClosed: Boolean get() = node.isClosed

    /** Stops the node and releases its directory, even if cancelled: see [Node.shutdown]. */
    public fun shutdown(): CompletableFuture<Void?> = calls.completion { withContext(NonCancellable) { node.shutdown() } }

    /** Like [shutdown], but blocks, for at most ten seconds. For `try` with resources. */
    override fun close(): Unit = node.close()

    /** Factory methods. */
    public companion object {
        private val calls = newScope()

        /**
         * Opens a node: see [ConfigBuilder]. Cancellation closes the partly opened node. See [Quorumlite.open].
         *
         * ```java
         * // Each member has its own `listen` address, and the same `peers` and `secret`.
         * List<String> peers = List.of("10.0.0.1:7001", "10.0.0.2:7001", "10.0.0.3:7001");
         * Config config = new ConfigBuilder("data/n1").listen(peers.get(0)).peers(peers).secret("a long secret").build();
         * AsyncNode member = AsyncNode.open(config).join();
         * ```
         */
        @JvmStatic
        public fun open(config: Config): CompletableFuture<AsyncNode> =
            // The first call loads the native library, which must not block the caller.
            calls.promise(CoroutineStart.DEFAULT, { it.shutdown() }) { AsyncNode(Quorumlite.open(config)) }

        /** Opens a standalone node. */
        @JvmStatic public fun open(dir: String): CompletableFuture<AsyncNode> = open(Config(dir))

        /** Checks a data directory that no node has open, and changes nothing. See [Quorumlite.check]. */
        @JvmStatic
        public fun check(dir: String): CompletableFuture<CheckReport> =
            calls.promise(CoroutineStart.DEFAULT) { Quorumlite.check(dir) }

        /** Turns a closed directory into a new cluster, which **can lose writes**: see [Quorumlite.recoverLostQuorum]. */
        @JvmStatic
        public fun recoverLostQuorum(dir: String): CompletableFuture<Recovery> =
            calls.promise(CoroutineStart.DEFAULT) { Quorumlite.recoverLostQuorum(dir) }

        /** Sends log records at [level] and above to [callback]: see [Quorumlite.startLogging]. */
        @JvmStatic
        public fun startLogging(level: LogLevel, callback: Consumer<LogRecord>): Unit =
            Quorumlite.startLogging(level, callback::accept)

        /** A migration that runs [work] as [transaction] does, so possibly more than once. */
        @JvmStatic
        @JvmOverloads
        public fun <T> migration(
            version: Long,
            name: String,
            foreignKeysOff: Boolean = false,
            work: Function<AsyncTransaction, out CompletionStage<T>>,
        ): Migration = Migration(version, name, foreignKeysOff) { runWork(it, work) }
    }
}
