package io.quorumlite.future

import io.quorumlite.BackupSummary
import io.quorumlite.Config
import io.quorumlite.ExecuteResult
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
 * A [Node] for Java: each call that waits gives a [CompletableFuture], and does what the one of the same name does there.
 *
 * A future fails with a [io.quorumlite.QuorumliteException], or with an [IllegalArgumentException] for a wrong argument.
 * To cancel it, or to end it by `orTimeout`, abandons the call: a read ends, but **cancelled does not mean not written**.
 * As always in Java, cancelling a future that was derived from it (`thenApply`) does not reach it. Calls that are under
 * way together have no order. What is chained to a future may wait for another one.
 *
 * @property node the same node for Kotlin.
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

    /** Runs many statements in one text: see [Node.executeScript]. */
    public fun executeScript(script: String): CompletableFuture<ScriptSummary> = calls.promise { node.executeScript(script) }

    /** Reads, with positional parameters; a result of at most 64 MiB. */
    public fun query(sql: String, vararg params: Any?): CompletableFuture<Rows> = query(Statement(sql, params.asList()))

    /** Reads; a result of at most 64 MiB. */
    @JvmOverloads
    public fun query(statement: Statement, options: ReadOptions = ReadOptions()): CompletableFuture<Rows> =
        calls.promise { node.query(statement, options.consistency, options.maxStaleness, options.timeout) }

    /**
     * Hands [each] the rows of a result of any size, one after the other: see [Node.queryStream]. What it throws ends the
     * read, and fails the future.
     */
    @JvmOverloads
    public fun queryStream(
        statement: Statement,
        options: ReadOptions = ReadOptions(),
        each: Consumer<Row>,
    ): CompletableFuture<Void?> =
        calls.completion {
            val rows = node.queryStream(statement, options.consistency, options.maxStaleness, options.timeout, null)
            // Never on the caller's thread, who would have no future to cancel meanwhile.
            yield()
            rows.collect { each.accept(it) }
        }

    /**
     * Runs [work] in a transaction, commits when the stage that it returns is complete, and gives the value of that: see
     * [Node.transaction]. **[work] may run more than once.** It runs on a thread on which it may `join`. What it throws,
     * or its stage fails with, rolls back; so does cancelling, unless that comes during the commit.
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

    /** Applies the files of a folder that are called like `0001_people.sql`, each once: see [Node.migrate]. */
    public fun migrate(folder: String): CompletableFuture<MigrationReport> = calls.promise { node.migrate(folder) }

    /** Writes the database into a new SQLite file, while everything goes on: see [Node.backup]. */
    public fun backup(path: String): CompletableFuture<BackupSummary> = calls.promise { node.backup(path) }

    /** Replaces the whole content, on all nodes, by that of an SQLite file: see [Node.load]. */
    public fun load(path: String): CompletableFuture<BackupSummary> = calls.promise { node.load(path) }

    /** Tells what this node knows about itself and its cluster; never waits. */
    public fun status(): Status = node.status()

    /** Returns this node's metrics in Prometheus's text format; never waits. */
    public fun metricsText(): String = node.metricsText()

    /** Lists the members of the cluster, each asked whether it answers. */
    public fun members(): CompletableFuture<List<Member>> = calls.promise { node.members() }

    /** Waits until some node leads, and gives its id. */
    public fun waitForLeader(): CompletableFuture<String> = calls.promise { node.waitForLeader() }

    /** Stops the node and releases its directory: see [Node.shutdown]. Cancelled, it goes on closing. */
    public fun shutdown(): CompletableFuture<Void?> = calls.completion { withContext(NonCancellable) { node.shutdown() } }

    /** Like [shutdown], but blocks, for at most ten seconds. For `try` with resources. */
    override fun close(): Unit = node.close()

    /** Where it begins. */
    public companion object {
        private val calls = newScope()

        /** Opens a node, with a [Config] from a [ConfigBuilder]. Cancelled, it closes again what it has begun. */
        @JvmStatic
        public fun open(config: Config): CompletableFuture<AsyncNode> =
            // The first one loads the native library, which the caller is not to wait for.
            calls.promise(CoroutineStart.DEFAULT, { it.shutdown() }) { AsyncNode(Quorumlite.open(config)) }

        /** Opens a standalone node. */
        @JvmStatic public fun open(dir: String): CompletableFuture<AsyncNode> = open(Config(dir))
    }
}
