package io.quorumlite

import java.time.Instant

/**
 * The changes of one transaction, or a chunk of about 256 KiB of a larger one.
 *
 * @property position the position in the feed, for [Feed.ack].
 * @property index the log index. Several transactions can share one.
 * @property time the commit time by the leader's clock.
 * @property last false if more chunks of this transaction follow.
 * @property snapshot whether these are the schema and rows that existed when the feed was created.
 * @property changes the net changes, in an order in which they can be replayed.
 * @property database the database that has changed.
 * @property writer the name of the token that has made all of the changes; null for a member and for a snapshot.
 */
public data class Commit(
    val position: Long,
    val index: Long,
    val time: Instant,
    @get:JvmName("isLast") val last: Boolean,
    @get:JvmName("isSnapshot") val snapshot: Boolean,
    val changes: List<Change>,
    val database: String,
    val writer: String? = null,
)

/**
 * A change to one row, to the schema, or to a whole table. Rows omit virtual generated columns.
 *
 * @property op the kind of change.
 * @property table the table or view.
 * @property before the row before an update or delete.
 * @property after the row after an insert or update.
 * @property oldRowid the rowid of [before]; null in a WITHOUT ROWID table.
 * @property newRowid the rowid of [after]; null in a WITHOUT ROWID table.
 * @property keyChanged whether an update changed the primary key, or the rowid of a table without one.
 * @property sql the statement of a schema change.
 */
public data class Change(
    val op: ChangeOp,
    val table: String,
    val before: Row?,
    val after: Row?,
    val oldRowid: Long?,
    val newRowid: Long?,
    @get:JvmName("isKeyChanged") val keyChanged: Boolean,
    val sql: String?,
)

/** The kind of a [Change]. */
public enum class ChangeOp {
    /** A row was inserted. */
    INSERT,

    /** A row was updated. */
    UPDATE,

    /** A row was deleted. */
    DELETE,

    /** The schema changed: see [Change.sql]. */
    SCHEMA,

    /** Rows changed that cannot be reported. Read the table again. */
    RESET,
}

internal fun io.quorumlite.ffi.Commit.toPublic(): Commit =
    Commit(position.toLong(), index.toLong(), time, last, snapshot, changes.map { it.toPublic() }, database, writer)

private fun io.quorumlite.ffi.Change.toPublic(): Change =
    Change(
        op = ChangeOp.valueOf(op.name),
        table = table,
        before = before?.let { Row(columns, it.map(::toKotlinValue)) },
        after = after?.let { Row(columns, it.map(::toKotlinValue)) },
        oldRowid = oldRowid,
        newRowid = newRowid,
        keyChanged = keyChanged,
        sql = sql,
    )
