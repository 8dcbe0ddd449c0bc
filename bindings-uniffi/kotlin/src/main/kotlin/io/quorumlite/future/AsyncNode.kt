package io.quorumlite.future

import io.quorumlite.BackupSummary
import io.quorumlite.Config
import io.quorumlite.ExecuteResult
import io.quorumlite.FeedInfo
import io.quorumlite.Member
import io.quorumlite.MigrationReport
import io.quorumlite.Node
import io.quorumlite.Quorumlite
import io.quorumlite.Row
import io.quorumlite.Rows
import io.quorumlite.ScriptSummary
import io.quorumlite.Statement
import io.quorumlite.Status
import java.util.concurrent.CompletableFuture
import java.util.concurrent.CompletionStage
import java.util.function.Consumer
import java.util.function.Function
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.withContext
import kotlinx.coroutines.yield

/**
 * The Java API of [Node], with a [CompletableFuture] for each suspending call.
 *
 * Futures fail with [io.quorumlite.QuorumliteException] or [IllegalArgumentException]. `cancel` and
 * `orTimeout` stop a read, but **cancelled does not mean not written**. Cancelling a derived future
 * (`thenApply`) does not affect the call. Concurrent calls are unordered. A chained stage may block
 * on another future.
 *
 * @property node the underlying Kotlin node.
 */
public class AsyncNode(public val node: Node) : AutoCloseable {
    /** Runs one write, with positional parameters: see [Node.execute]. */
    public fun execute(sql: String, vararg params: Any?): CompletableFuture<ExecuteResult> =
        execute(Statement(sql, params.asList()))

    /** Runs one write; a [Statement] may have named parameters too. */
    @JvmOverloads
    public fun execute(statement: Statement, options: WriteOptions = WriteOptions()): CompletableFuture<ExecuteResult> =
        calls.promise { node.execute(statement, options.timeout, options.key) }

    /** Runs several statements as one write, all or nothing, with a result for each. */
    @JvmOverloads
    public fun executeBatch(
        statements: List<Statement>,
        options: WriteOptions = WriteOptions(),
    ): CompletableFuture<List<ExecuteResult>> = calls.promise { node.executeBatch(statements, options.timeout, options.key) }

    /** Runs an SQL script: see [Node.executeScript]. */
    public fun executeScript(script: String): CompletableFuture<ScriptSummary> = calls.promise { node.executeScript(script) }

    /** Runs a query, with positional parameters. The result is limited to 64 MiB. */
    public fun query(sql: String, vararg params: Any?): CompletableFuture<Rows> = query(Statement(sql, params.asList()))

    /** Runs a query. The result is limited to 64 MiB. */
    @JvmOverloads
    public fun query(statement: Statement, options: ReadOptions = ReadOptions()): CompletableFuture<Rows> =
        calls.promise { node.query(statement, options.consistency, options.maxStaleness, options.timeout) }

    /**
     * Calls [each] for every row of a result of any size: see [Node.queryStream]. An exception from
     * it stops the read and fails the future.
     */
    @JvmOverloads
    public fun queryStream(
        statement: Statement,
        options: ReadOptions = ReadOptions(),
        each: Consumer<Row>,
    ): CompletableFuture<Void?> =
        calls.completion {
            val rows = node.queryStream(statement, options.consistency, options.maxStaleness, options.timeout, null)
            // Leave the caller's thread, so that the caller gets a future that it can cancel.
            yield()
            rows.collect { each.accept(it) }
        }

    /**
     * Calls [listener] with each result of a live query, one at a time: see [Node.watch]. It may block. Cancel
     * the future to stop. The future fails if the query fails, [listener] throws or the node closes.
     */
    public fun watch(statement: Statement, listener: Consumer<Rows>): CompletableFuture<Void?> =
        calls.completion { node.watch(statement).deliverTo(listener) }

    /**
     * Runs [work] in a transaction, commits when its stage completes, and returns the stage's
     * value: see [Node.transaction]. **[work] may run more than once.** It may block on `join`. An
     * exception, a failed stage or cancellation before the commit rolls back.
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

    /** Creates a feed, unless it exists with the same definition: see [Node.createFeed]. */
    @JvmOverloads
    public fun createFeed(name: String, options: FeedOptions = FeedOptions()): CompletableFuture<Void?> =
        calls.completion { node.createFeed(name, options.tables, options.snapshot, options.maxBytes, options.webhook) }

    /** Deletes a feed and its records. */
    public fun dropFeed(name: String): CompletableFuture<Void?> = calls.completion { node.dropFeed(name) }

    /** Lets a cluster that was restored from a backup send the webhook of the feed [name]. */
    public fun resumeFeed(name: String): CompletableFuture<Void?> = calls.completion { node.resumeFeed(name) }

    /** Lists the feeds with their positions and lag. */
    public fun feeds(): CompletableFuture<List<FeedInfo>> = calls.promise { node.feeds() }

    /** Opens a consumer, which starts after the last acknowledgement: see [Node.feed]. */
    public fun feed(name: String): CompletableFuture<AsyncFeed> =
        calls.promise<AsyncFeed>(abandoned = { it.close() }) { AsyncFeed(node.feed(name), calls) }

    /** Applies a folder's migration files, named like `0001_people.sql`: see [Node.migrate]. */
    public fun migrate(folder: String): CompletableFuture<MigrationReport> = calls.promise { node.migrate(folder) }

    /** Writes an online backup to a new SQLite file: see [Node.backup]. */
    public fun backup(path: String): CompletableFuture<BackupSummary> = calls.promise { node.backup(path) }

    /** Replaces the database on all nodes with an SQLite file: see [Node.load]. */
    public fun load(path: String): CompletableFuture<BackupSummary> = calls.promise { node.load(path) }

    /** Whether this process runs the node, as opposed to calling the process that does. */
    public fun isOwner(): Boolean = node.isOwner()

    /** Returns the state of this node and its cluster, without waiting. */
    public fun status(): Status = node.status()

    /** Returns this node's metrics in Prometheus's text format; never waits. */
    public fun metricsText(): String = node.metricsText()

    /** Lists the cluster's members and checks whether each is reachable. */
    public fun members(): CompletableFuture<List<Member>> = calls.promise { node.members() }

    /** Waits for a leader and returns its ID. */
    public fun waitForLeader(): CompletableFuture<String> = calls.promise { node.waitForLeader() }

    /** Stops the node and releases its directory, even if cancelled: see [Node.shutdown]. */
    public fun shutdown(): CompletableFuture<Void?> = calls.completion { withContext(NonCancellable) { node.shutdown() } }

    /** Like [shutdown], but blocks, for at most ten seconds. For `try` with resources. */
    override fun close(): Unit = node.close()

    /** Factory methods. */
    public companion object {
        private val calls = newScope()

        /** Opens a node: see [ConfigBuilder]. Cancellation closes the partly opened node. */
        @JvmStatic
        public fun open(config: Config): CompletableFuture<AsyncNode> =
            // The first call loads the native library, which must not block the caller.
            calls.promise(CoroutineStart.DEFAULT, { it.shutdown() }) { AsyncNode(Quorumlite.open(config)) }

        /** Opens a standalone node. */
        @JvmStatic public fun open(dir: String): CompletableFuture<AsyncNode> = open(Config(dir))
    }
}
