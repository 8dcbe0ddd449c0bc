package io.quorumlite

import io.quorumlite.ffi.MigrationStep
import io.quorumlite.ffi.NativeNode
import kotlin.time.Duration
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.withContext

/**
 * One numbered change of the database. With `foreignKeysOff` they are off while it runs, and checked at its end: for
 * rebuilding a table.
 *
 * @property version its position in the order of migrations, from 0 on.
 * @property name for people. It is recorded, and must not change.
 */
public class Migration private constructor(
    public val version: Long,
    public val name: String,
    internal val foreignKeysOff: Boolean,
    internal val sql: String?,
    internal val work: (suspend (Transaction) -> Unit)?,
) {
    /** One that runs the statements of a text. */
    public constructor(version: Long, name: String, sql: String, foreignKeysOff: Boolean = false) :
        this(version, name, foreignKeysOff, sql, null)

    /** One that calls [work] with a transaction, maybe more than once. */
    public constructor(
        version: Long,
        name: String,
        foreignKeysOff: Boolean = false,
        work: suspend (Transaction) -> Unit,
    ) : this(version, name, foreignKeysOff, null, work)

    init {
        require(version >= 0) { "version must be 0 or more, not $version" }
    }

    override fun toString(): String = "Migration($version, $name)"
}

/**
 * What [Node.migrate] has found and done: versions, in rising order.
 *
 * @property applied those that this call has applied.
 * @property pending those that a dry run has executed and rolled back.
 * @property present those that were applied before, or by somebody else meanwhile.
 * @property newer those of the database that come after all of this program.
 */
public data class MigrationReport(
    val applied: List<Long>,
    val pending: List<Long>,
    val present: List<Long>,
    val newer: List<Long>,
)

/** Applies the migrations of [folder], or else of [list]. */
internal suspend fun runMigrations(
    node: NativeNode,
    folder: String?,
    list: List<Migration>,
    dryRun: Boolean,
    timeout: Duration?,
): MigrationReport {
    val checked =
        list.map { m ->
            val sql = m.sql?.let { text(it, "sql") }
            io.quorumlite.ffi.Migration(m.version.toULong(), text(m.name, "name"), sql, m.foreignKeysOff)
        }
    val functions = list.associate { it.version.toULong() to it.work }
    val seconds = seconds(timeout, "timeout")
    val migrator = immediate { node.migrator(folder, checked, dryRun, seconds) }
    try {
        while (true) {
            when (val step = endable { migrator.next(it) }) {
                is MigrationStep.Done ->
                    return MigrationReport(longs(step.applied), longs(step.pending), longs(step.present), longs(step.newer))
                is MigrationStep.Call ->
                    try {
                        checkNotNull(functions[step.version])(Transaction(step.transaction))
                    } catch (e: QuorumliteException.Conflict) {
                        if (!outcome { migrator.again() }) throw e
                    }
            }
        }
    } finally {
        withContext(NonCancellable) { outcome { migrator.end() } }
    }
}

private fun longs(versions: List<ULong>): List<Long> = versions.map { it.toLong() }
