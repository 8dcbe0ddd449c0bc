package io.quorumlite

import io.quorumlite.ffi.NativeNode
import java.util.concurrent.atomic.AtomicBoolean
import kotlin.time.Duration
import kotlinx.coroutines.flow.Flow

/**
 * A cluster member or standalone database in this process, created by [Quorumlite.open].
 *
 * It has the calls that concern the cluster. It is also the [Database] that it was opened with, which is `main` by
 * default, and the notes on that class apply to all its calls.
 */
public class Node internal constructor(handle: NativeNode) : NodeVerbs(handle), AutoCloseable {
    private val closing = AtomicBoolean()

    @Volatile internal var statementHook: ((StatementEvent) -> Unit)? = null

    /**
     * Returns the database [name], which works until the node is closed. See docs/guides/databases.md.
     *
     * ```kotlin
     * node.createDatabase("users/ann")
     * node.database("users/ann").execute("CREATE TABLE note(text TEXT)")
     * ```
     *
     * @throws QuorumliteException.Config if there is no such database (`CONFIG_DATABASE_UNKNOWN`).
     */
    public suspend fun database(name: String): Database = Database(call { it.database(text(name, "name")) }, this)

    /**
     * Creates a database on all nodes, and returns it.
     *
     * @param name 1 to 200 bytes that would be a valid relative path, such as `users/ann`.
     * @param migrations as for [migrate]. They run in the transaction that creates the database.
     * @throws QuorumliteException.Config if it exists (`CONFIG_EXISTS`), or the name is invalid
     *   (`CONFIG_INVALID`).
     * @throws QuorumliteException if a migration fails. Nothing is created.
     */
    public suspend fun createDatabase(name: String, migrations: List<Migration> = emptyList()): Database =
        create(name, Migrations(migrations))

    /** Creates a database with the migration files in a folder. */
    public suspend fun createDatabase(name: String, folder: String): Database = create(name, Migrations(folder))

    private suspend fun create(name: String, migrations: Migrations): Database {
        val migrator = mapErrors { open().databaseCreator(text(name, "name"), migrations.folder, migrations.list) }
        runMigrator(migrator, this, migrations)
        return database(name)
    }

    /**
     * Applies [migrations] to all databases that match [pattern], and returns how many had pending ones. After a crash
     * or an error, calling this again continues with those that are left.
     *
     * @param pattern a name in which `*` stands for any text. Such a pattern never matches `main`.
     * @param migrations as for [migrate]. A function finds the name in [Transaction.database].
     * @param progress called after each database. An exception ends the call.
     * @throws QuorumliteException as for [migrate]. If a database fails, the others are still migrated, and the error
     *   then names the first one. The first exception of a function is in its `suppressed` list.
     */
    public suspend fun migrateDatabases(
        pattern: String,
        migrations: List<Migration>,
        progress: (MigrationProgress) -> Unit = {},
    ): Int = migrateMatching(pattern, Migrations(migrations), progress)

    /** Applies the migration files in a folder to all databases that match [pattern]. */
    public suspend fun migrateDatabases(pattern: String, folder: String, progress: (MigrationProgress) -> Unit = {}): Int =
        migrateMatching(pattern, Migrations(folder), progress)

    private suspend fun migrateMatching(pattern: String, migrations: Migrations, progress: (MigrationProgress) -> Unit): Int {
        val migrator = mapErrors { open().databasesMigrator(text(pattern, "pattern"), migrations.folder, migrations.list) }
        var migrated = 0
        runMigrator(migrator, this, migrations) { now ->
            migrated = now.migrated
            progress(now)
        }
        return migrated
    }

    /**
     * Calls [hook] after each statement, batch, script and commit, or stops with `null`. It covers this handle with its
     * databases, transactions and sessions, and blocking connections that were opened on them. It replaces any earlier
     * hook, and runs in the caller's coroutine. Its exceptions are only printed to standard error. See
     * docs/guides/queries.md#tracing-statements.
     *
     * ```kotlin
     * node.onStatement { event -> println("${event.sql} took ${event.duration}") }
     * ```
     */
    public fun onStatement(hook: ((StatementEvent) -> Unit)?) {
        statementHook = hook
    }

    /** Whether this process runs the node, as opposed to calling the process that does. */
    public fun isOwner(): Boolean = mapErrors { open().isOwner() }

    /**
     * Returns the state of this node and its cluster, without waiting.
     *
     * ```kotlin
     * val leader: String? = node.status().leaderId
     * ```
     */
    public fun status(): Status = mapErrors { open().status().toPublic() }

    /**
     * Streams leader changes, membership changes and failures until the node closes. Each collector first gets
     * the current leader and any current failures.
     *
     * ```kotlin
     * node.events().collect { event -> println(event.message) }
     * ```
     */
    public fun events(): Flow<Event> = eventFlow { open().events() }

    /**
     * Acquires the cluster-wide lock [name], waiting while it is held. The lock is not reentrant. A coroutine
     * that is cancelled while waiting holds nothing.
     *
     * ```kotlin
     * val lock = node.lock("cleanup")
     * try {
     *     // The guard makes the batch fail if the lock was lost.
     *     node.executeBatch(listOf(Statement(lock.guard), Statement("DELETE FROM person WHERE name IS NULL")))
     * } finally {
     *     lock.release()
     * }
     * ```
     *
     * @param ttl how long the lock stays held after its last renewal; 15 seconds by default.
     * @param timeout the deadline for acquiring the lock.
     * @throws QuorumliteException.Timeout if the lock was not acquired in time (`TIMEOUT`).
     * @throws QuorumliteException.Config if the name or the time to live is out of range (`CONFIG_INVALID`).
     */
    public suspend fun lock(name: String, ttl: Duration? = null, timeout: Duration? = null): Lock =
        checkNotNull(takeLock(open(), name, ttl, timeout, wait = true))

    /**
     * Like [lock], but returns null if the lock is held.
     *
     * @throws QuorumliteException.Config if the name or the time to live is out of range (`CONFIG_INVALID`).
     * @throws QuorumliteException.Timeout if the cluster did not answer in time.
     */
    public suspend fun tryLock(name: String, ttl: Duration? = null, timeout: Duration? = null): Lock? =
        takeLock(open(), name, ttl, timeout, wait = false)

    /**
     * Runs [work] under a [lock] and always releases it.
     *
     * @throws QuorumliteException.Timeout if the lock was not acquired in time (`TIMEOUT`).
     * @throws QuorumliteException.Conflict if the lock was lost before the work ended (`LOCK_LOST`).
     */
    public suspend fun <T> withLock(
        name: String,
        ttl: Duration? = null,
        timeout: Duration? = null,
        work: suspend (Lock) -> T,
    ): T = whileHeld(lock(name, ttl, timeout), work)

    /**
     * Streams a lock's holder and each change until the node closes. Brief holders may be missed.
     *
     * @throws QuorumliteException.Config while collecting, if the name is not 1 to 255 bytes long (`CONFIG_INVALID`).
     */
    public fun watchLock(name: String): Flow<LockHolder?> = holderFlow(::open, name)

    /** Returns this node's metrics in Prometheus's text format; never waits. */
    public fun metricsText(): String = mapErrors { open().metricsText() }

    /**
     * Sets the number of [voters] that the cluster maintains (3, 5, 7 or 9); `null` disables this.
     * Other members are learners. A learner replaces a voter that is down for [replaceAfter] (30
     * seconds by default), until that voter has been back for as long. A learner that is down for
     * [removeAfter] is removed; by default, never.
     *
     * @throws QuorumliteException.Config if the values are invalid (`CONFIG_QUORUM`).
     */
    public suspend fun keepVoters(
        voters: Int?,
        replaceAfter: Duration? = null,
        removeAfter: Duration? = null,
        timeout: Duration? = null,
    ) {
        val count = count(voters, "voters")
        val replace = seconds(replaceAfter, "replaceAfter")
        val remove = seconds(removeAfter, "removeAfter")
        val seconds = seconds(timeout, "timeout")
        call { it.keepVoters(count, replace, remove, seconds) }
    }

    /** Whether [shutdown] or [close] was called on this handle, or [signOut] has closed it. */
    public val isClosed: Boolean get() = isClosing || unlessDestroyed { mapErrors { native.isClosed() } } != false

    /** Unlike [isClosed], this makes no native call. */
    internal val isClosing: Boolean get() = closing.get()

    /**
     * Stops the node and releases its directory, even if the caller is cancelled. Calling it again is harmless.
     * Other handles on the same directory keep working.
     *
     * @throws QuorumliteException.Timeout if the node closed but queued writes did not finish
     *   (`TIMEOUT_MAYBE_APPLIED`).
     */
    public suspend fun shutdown() {
        closing.set(true)
        try {
            unlessDestroyed { detachable { native.shutdown() } }
        } catch (e: QuorumliteException) {
            native.destroy()
            throw e
        }
        native.destroy()
    }

    /**
     * Like [shutdown], but blocks for up to ten seconds, then continues in the background. For `use
     * { }`. On a thread that must not block, such as Android's main thread, call [shutdown].
     */
    override fun close() {
        closing.set(true)
        var closed = true
        try {
            closed = unlessDestroyed { mapErrors { native.closeWithin(CLOSE_TIMEOUT_SECONDS) } } != false
        } finally {
            if (closed) native.destroy()
        }
    }

    /** Returns `null` if an earlier close has destroyed the native handle. */
    private inline fun <T> unlessDestroyed(close: () -> T): T? =
        try {
            close()
        } catch (_: QuorumliteException.Closed) {
            null
        }

    private companion object {
        /** Seconds. */
        const val CLOSE_TIMEOUT_SECONDS = 10.0
    }
}
