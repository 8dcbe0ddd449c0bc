package io.quorumlite.future

import io.quorumlite.*
import java.io.InputStream
import java.io.OutputStream
import java.time.Duration
import java.util.concurrent.*
import java.util.concurrent.atomic.AtomicBoolean
import java.util.function.Consumer
import java.util.function.Function
import kotlinx.coroutines.*

/**
 * The Java API of [Database], with a [CompletableFuture] for each suspending call.
 *
 * Futures fail with [io.quorumlite.QuorumliteException] or [IllegalArgumentException]. `cancel` and
 * `orTimeout` stop a read, but a cancelled write **may still be applied**. Cancelling a derived future
 * (`thenApply`) does not affect the call. Concurrent calls are unordered. A chained stage may block
 * on another future. A null or omitted duration has the same default as in [Database].
 *
 * Each method links to its Kotlin counterpart, which lists the errors. `join` wraps them in a
 * `CompletionException`.
 */
public open class AsyncDatabase(private val database: Database) {
    /**
     * Returns the first column of the first row as [type], or null if that is NULL or there is no row. See
     * [Database.queryValue].
     *
     * ```java
     * long count = node.queryValue(Long.class, "SELECT count(*) FROM person").join();
     * ```
     */
    public fun <T : Any> queryValue(type: Class<T>, sql: String, vararg params: Any?): CompletableFuture<T?> =
        queryValue(type, Statement(sql, params.asList()))

    /** Takes a [Statement], which may have named parameters. */
    @JvmOverloads
    public fun <T : Any> queryValue(type: Class<T>, statement: Statement, options: ReadOptions = ReadOptions()): CompletableFuture<T?> =
        calls.firstValue(queryOne(statement, options), type)

    /** The underlying Kotlin database, which the drivers take. */
    public open fun unwrap(): Database = database
}

/** The Java API of [Node]. It is also its own [AsyncDatabase], whose notes apply to all its calls. */
public class AsyncNode(private val node: Node) : AsyncDatabase(node), AutoCloseable {
    /** The underlying Kotlin node. */
    override fun unwrap(): Node = node

    /**
     * Calls [hook] after each statement, or stops with null: see [Node.onStatement]. It runs before the statement's
     * future completes, and possibly on another thread than the caller's.
     */
    public fun onStatement(hook: Consumer<StatementEvent>?): Unit =
        if (hook == null) node.onStatement(null) else node.onStatement { hook.accept(it) }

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

    /** Stops the node and releases its directory, even if cancelled: see [Node.shutdown]. */
    public fun shutdown(): CompletableFuture<Void?> = calls.completion { withContext(NonCancellable) { node.shutdown() } }

    /** Factory methods. */
    public companion object {
        /**
         * Opens a node: see [ConfigBuilder]. Cancellation closes the partly opened node. See [Quorumlite.open].
         *
         * ```java
         * // Each member has its own `listen` address, and the same `peers` and `secret`.
         * List<String> peers = List.of("10.0.0.1:7001", "10.0.0.2:7001", "10.0.0.3:7001");
         * Config config = new ConfigBuilder("data/n1").listen(peers.get(0)).peers(peers).secret(secret).build();
         * AsyncNode member = AsyncNode.open(config).join();
         * ```
         */
        @JvmStatic
        public fun open(config: Config): CompletableFuture<AsyncNode> =
            // The first call loads the native library, which must not block the caller.
            calls.promise(CoroutineStart.DEFAULT, { it.shutdown() }) { AsyncNode(Quorumlite.open(config)) }

        /** Opens a standalone node in a directory, or the node that a `quorumlite:` URL describes. */
        @JvmStatic public fun open(dir: String): CompletableFuture<AsyncNode> = open(Config(dir))

        /** Checks a data directory that no node has open, and changes nothing. See [Quorumlite.check]. */
        @JvmStatic
        public fun check(dir: String): CompletableFuture<CheckReport> =
            calls.promise(CoroutineStart.DEFAULT) { Quorumlite.check(dir) }

        /** Turns a closed directory into a new cluster, which **can lose writes**: see [Quorumlite.recoverLostQuorum]. */
        @JvmStatic
        public fun recoverLostQuorum(dir: String): CompletableFuture<Recovery> =
            calls.promise(CoroutineStart.DEFAULT) { Quorumlite.recoverLostQuorum(dir) }

        /** Removes the data of a dial-out replica that is not open: see [Quorumlite.signOut]. */
        @JvmStatic
        public fun signOut(dir: String, discardPending: Boolean): CompletableFuture<Void?> =
            calls.promise(CoroutineStart.DEFAULT) {
                Quorumlite.signOut(dir, discardPending)
                null
            }

        /** Sends log records at [level] and above to [callback]: see [Quorumlite.startLogging]. */
        @JvmStatic
        public fun startLogging(level: LogLevel, callback: Consumer<LogRecord>): Unit =
            Quorumlite.startLogging(level, callback::accept)

        /** A migration that runs [work] as [AsyncDatabase.transaction] does, so possibly more than once. */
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

/**
 * The Java API of [Session]: see [AsyncDatabase.session]. Await each statement (`join`, `thenCompose`)
 * before the next. Cancelling a statement rolls back the open transaction.
 */
public class AsyncSession internal constructor(private val session: Session, private val calls: CoroutineScope) : AutoCloseable {
}

/**
 * The Java API of [Transaction]: see [AsyncDatabase.transaction]. Await each statement (`join`,
 * `thenCompose`) before the next. Cancelling a statement aborts the transaction.
 */
public class AsyncTransaction internal constructor(private val transaction: Transaction, private val calls: CoroutineScope) {
    /**
     * Returns the first column of the first row as [type], or null if that is NULL or there is no row. See
     * [Transaction.queryValue].
     */
    public fun <T : Any> queryValue(type: Class<T>, sql: String, vararg params: Any?): CompletableFuture<T?> =
        queryValue(type, Statement(sql, params.asList()))

    /** Takes a [Statement], which may have named parameters. */
    public fun <T : Any> queryValue(type: Class<T>, statement: Statement): CompletableFuture<T?> =
        calls.firstValue(queryOne(statement), type)
}

/** The Java API of [Lock]: see [AsyncNode.lock]. */
public class AsyncLock internal constructor(private val lock: Lock, private val calls: CoroutineScope) : AutoCloseable {
    /** The lock's name. */
    public val name: String get() = lock.name

    /** Like [release], but blocks. For `try` with resources. */
    override fun close() {
        try {
            release().join()
        } catch (e: CompletionException) {
            throw e.cause ?: e
        }
    }

    override fun toString(): String = lock.toString()
}

/** The Java API of [Feed]: see [AsyncDatabase.feed]. */
public class AsyncFeed internal constructor(private val feed: Feed, private val calls: CoroutineScope) : AutoCloseable {
    private val listening = AtomicBoolean()

    /**
     * Calls [listener] with each commit, one at a time, until this consumer closes. The listener may block, and
     * must acknowledge what it has processed. An error of the feed or the listener fails the future and
     * closes this consumer. Cancelling the future closes it too. A second call fails with [IllegalStateException].
     */
    public fun listen(listener: Consumer<Commit>): CompletableFuture<Void?> =
        calls.completion {
            // A second listener could acknowledge a commit that the first has not processed.
            check(!listening.getAndSet(true)) { "a consumer can have only one listener; open the feed again" }
            // `use` covers a cancellation before the collection starts.
            feed.use { it.commits().deliverTo(listener) }
        }

    /** Returns the next commit, or null after [timeout] or [close]. Cancelling closes this consumer: see [Feed.next]. */
    @JvmOverloads
    public fun next(timeout: Duration? = null): CompletableFuture<Commit?> =
        calls.promise<Commit?>(abandoned = { feed.close() }) { feed.next(timeout.toKotlin()) }
}

/** The Java API of [QueuedWrite]: see [AsyncDatabase.enqueue]. */
public class AsyncQueuedWrite internal constructor(private val queuedWrite: QueuedWrite, private val calls: CoroutineScope) {
}

/** The Java API of [Outbox]: see [AsyncDatabase.outbox]. Await each addition before the next to keep their order. */
public class AsyncOutbox internal constructor(private val outbox: Outbox, private val calls: CoroutineScope) {
}
