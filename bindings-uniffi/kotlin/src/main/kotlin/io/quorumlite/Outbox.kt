package io.quorumlite

import io.quorumlite.ffi.NativeNode
import io.quorumlite.ffi.NativeOutboxWrite
import io.quorumlite.ffi.RejectedRow
import kotlin.time.Duration

/**
 * Writes that survive restarts and any time offline, from [Database.outbox].
 *
 * While the node is open, it sends them in order. Each is applied exactly once, or is listed as [rejected].
 * On a dial-out replica, reads show the pending writes. Each change causes an `outbox_changed` [Event].
 */
public class Outbox internal constructor(private val node: () -> NativeNode) {
    /**
     * Adds a write, and returns its ID once it is on this node's disk. Needs no network.
     *
     * ```kotlin
     * node.outbox.add("INSERT INTO person(name) VALUES (?)", "ann")
     * val waiting = node.outbox.pending().size
     * ```
     *
     * @throws QuorumliteException as for [Database.execute], if the write fails on a dial-out replica's own copy, or
     *   does not compile on a member. Nothing is stored then.
     * @throws QuorumliteException.Unavailable if the disk is full or has failed (`DISK_ERROR`).
     */
    public suspend fun add(sql: String, vararg params: Any?): Long = add(Statement(sql, params.asList()))

    /** Adds a write with positional parameters. */
    public suspend fun add(sql: String, params: List<Any?>): Long = add(Statement(sql, params))

    /** Adds a write with named parameters. */
    public suspend fun add(sql: String, params: Map<String, Any?>): Long = add(Statement(sql, params))

    internal suspend fun add(s: Statement): Long = addBatch(listOf(s))

    /**
     * Like [add], for several statements that are applied or rejected together.
     *
     * @throws QuorumliteException.Config if there is no statement (`CONFIG_INVALID`).
     * @throws QuorumliteException as for [add].
     */
    public suspend fun addBatch(statements: List<Statement>): Long {
        val checked = statements(statements)
        val native = node()
        return detachable { native.outboxAdd(checked).toLong() }
    }

    /**
     * The writes without a known outcome, oldest first. An applied write stays until this node has its commit.
     *
     * @throws QuorumliteException.Unavailable if the outbox cannot be read (`DISK_ERROR`).
     */
    public suspend fun pending(): List<OutboxWrite> = list(rejected = false)

    /**
     * The rejected writes, oldest first. They stay on disk until they are dismissed.
     *
     * @throws QuorumliteException.Unavailable if the outbox cannot be read (`DISK_ERROR`).
     */
    public suspend fun rejected(): List<OutboxWrite> = list(rejected = true)

    /**
     * Deletes the rejected write [id], if it exists.
     *
     * @throws QuorumliteException.Config if the write is pending.
     */
    public suspend fun dismiss(id: Long) {
        val native = node()
        detachable { native.outboxDismiss(id.toULong()) }
    }

    /**
     * Replaces the rejected write [id] with a new pending one, and returns its ID. Needs no network.
     *
     * The new write sets only the columns in which [OutboxRow.wanted] differs from [OutboxRow.seen], and repeats the
     * additions, inserts and deletes. A write without rows runs its SQL again. After an error, the rejected write stays.
     *
     * @throws QuorumliteException.Config if no rejected write has this ID (`CONFIG_INVALID`).
     * @throws QuorumliteException.Conflict if a row that it updates is gone (`OUTBOX_CONFLICT`).
     * @throws QuorumliteException as for [add].
     */
    public suspend fun applyAgain(id: Long): Long {
        val native = node()
        return detachable { native.outboxApplyAgain(id.toULong()).toLong() }
    }

    /**
     * Waits until every write that is pending now has been applied or rejected.
     *
     * @throws QuorumliteException.Timeout if some are still pending, which does not cancel them.
     */
    public suspend fun flush(timeout: Duration? = null) {
        val seconds = seconds(timeout, "timeout")
        val native = node()
        detachable { native.outboxFlush(seconds) }
    }

    private suspend fun list(rejected: Boolean): List<OutboxWrite> {
        val native = node()
        return detachable { native.outboxList(rejected).map { it.use(::outboxWrite) } }
    }
}

/**
 * A pending or rejected write of an [Outbox].
 *
 * @property id the ID that [Outbox.add] returned. IDs increase, with gaps.
 * @property database the name of its database.
 * @property statements the statements, which are applied atomically.
 * @property error why the write was rejected, if it was.
 * @property addedAtMs when it was added, in milliseconds since 1970 by this node's clock; 0 if 0.3 stored it.
 * @property rejectedAtMs when this node learned of the rejection, in the same unit.
 * @property rows the rows that it changed. Empty while it is pending, on a member, and if 0.4 stored it.
 */
public class OutboxWrite internal constructor(
    public val id: Long,
    public val database: String,
    public val statements: List<Statement>,
    public val error: QuorumliteException?,
    public val addedAtMs: Long,
    public val rejectedAtMs: Long?,
    public val rows: List<OutboxRow>,
) {
    override fun toString(): String = "OutboxWrite(id=$id, database=$database, statements=$statements, error=${error?.code})"
}

/**
 * A row that a rejected write changed on the device. An UPDATE has the key and the columns that it assigned.
 *
 * @property table the name of its table.
 * @property key the names of the columns that identify the row.
 * @property seen the row on the device before the write; null for an insert.
 * @property wanted the row on the device after the write; null for a delete.
 * @property found the confirmed row when [Outbox.rejected] was called; null if there was none.
 */
public data class OutboxRow(
    val table: String,
    val key: List<String>,
    val seen: Row?,
    val wanted: Row?,
    val found: Row?,
)

private fun outboxRow(native: RejectedRow): OutboxRow =
    OutboxRow(
        table = native.table,
        key = native.key,
        seen = native.seen?.let { Row(native.columns, it.map(::toKotlinValue)) },
        wanted = native.wanted?.let { Row(native.columns, it.map(::toKotlinValue)) },
        found = native.found?.let { Row(native.columns, it.map(::toKotlinValue)) },
    )

private fun outboxWrite(native: NativeOutboxWrite): OutboxWrite {
    val statements =
        native.statements().map { stored ->
            val values = stored.values.map(::toKotlinValue)
            val names = stored.names
            if (names == null) Statement(stored.sql, values) else Statement(stored.sql, names.zip(values).toMap())
        }
    val error =
        try {
            mapErrors { native.check() }
            null
        } catch (e: QuorumliteException) {
            e
        }
    return OutboxWrite(
        id = native.id().toLong(),
        database = native.database(),
        statements = statements,
        error = error,
        addedAtMs = native.addedAtMs().toLong(),
        rejectedAtMs = native.rejectedAtMs()?.toLong(),
        rows = native.rows().map(::outboxRow),
    )
}
