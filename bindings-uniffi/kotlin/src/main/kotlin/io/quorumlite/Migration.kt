package io.quorumlite

import io.quorumlite.ffi.MigrationStep
import io.quorumlite.ffi.NativeNode
import kotlin.time.Duration
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.withContext

/**
 * A versioned database change. To rebuild a table, set `foreignKeysOff`: foreign keys are then
 * checked only at the end.
 *
 * @property version its position in the order of migrations, starting at 0.
 * @property name a descriptive name. It is recorded and must not change.
 */
public class Migration private constructor(
    public val version: Long,
    public val name: String,
    internal val foreignKeysOff: Boolean,
    internal val sql: String?,
    internal val work: (suspend (Transaction) -> Unit)?,
) {
    /** A migration that runs an SQL script. */
    @JvmOverloads
    public constructor(version: Long, name: String, sql: String, foreignKeysOff: Boolean = false) :
        this(version, name, foreignKeysOff, sql, null)

    /** A migration that runs [work] in a transaction, possibly more than once. */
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
 * The result of [Node.migrate]: lists of versions in ascending order.
 *
 * @property applied applied by this call.
 * @property pending executed and rolled back by a dry run.
 * @property present applied earlier, or concurrently by another caller.
 * @property newer in the database, and newer than all of this program's migrations.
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
    val migrator = mapErrors { node.migrator(folder, checked, dryRun, seconds) }
    try {
        while (true) {
            when (val step = cancellable { migrator.next(it) }) {
                is MigrationStep.Done ->
                    return MigrationReport(longs(step.applied), longs(step.pending), longs(step.present), longs(step.newer))
                is MigrationStep.Call ->
                    try {
                        checkNotNull(functions[step.version])(Transaction(step.transaction))
                    } catch (e: QuorumliteException.Conflict) {
                        if (!detachable { migrator.prepareRetry() }) throw e
                    }
            }
        }
    } finally {
        withContext(NonCancellable) { detachable { migrator.end() } }
    }
}

private fun longs(versions: List<ULong>): List<Long> = versions.map { it.toLong() }
