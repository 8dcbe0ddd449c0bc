package io.quorumlite

import io.quorumlite.ffi.MigrationFailure
import io.quorumlite.ffi.MigrationStep
import io.quorumlite.ffi.NativeMigrator
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.isActive
import kotlinx.coroutines.withContext

/**
 * A versioned database change. With `foreignKeysOff`, foreign keys are off while it runs, and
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
 * The result of [Database.migrate]: lists of versions in ascending order.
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

/** A folder or a list of migrations, checked for a native migrator. */
internal class Migrations private constructor(val folder: String?, given: List<Migration>) {
    constructor(folder: String) : this(path(folder, "folder"), emptyList())

    constructor(given: List<Migration>) : this(null, given)

    val list = given.map { it.toNative() }
    val functions = given.associate { it.version.toULong() to it.work }
}

private fun Migration.toNative() =
    io.quorumlite.ffi.Migration(version.toULong(), text(name, "name"), sql?.let { text(it, "sql") }, foreignKeysOff)

/** Runs [migrator] to its end, and calls the functions of [migrations] for it. */
internal suspend fun runMigrator(
    migrator: NativeMigrator,
    node: Node,
    migrations: Migrations,
    progress: (MigrationProgress) -> Unit = {},
): MigrationReport {
    var raised: Throwable? = null
    var cause: Throwable? = null
    try {
        while (true) {
            val reported: Throwable? = raised
            val failure: MigrationFailure? = reported?.let { failureOf(it) }
            val step: MigrationStep = cancellable { migrator.next(failure, it) }
            raised = null
            when (step) {
                is MigrationStep.Rethrow -> throw checkNotNull(reported)
                is MigrationStep.Done ->
                    return MigrationReport(longs(step.applied), longs(step.pending), longs(step.present), longs(step.newer))
                is MigrationStep.Progress -> progress(step.now.toPublic())
                is MigrationStep.Call ->
                    try {
                        callFunction(step, node, migrations)
                    } catch (e: Throwable) {
                        if (!currentCoroutineContext().isActive) throw e
                        raised = e
                    }
            }
            if (cause == null && reported !is QuorumliteException.Conflict) cause = reported
        }
    } catch (e: QuorumliteException) {
        cause?.let { e.addSuppressed(it) }
        throw e
    } finally {
        withContext(NonCancellable) { detachable { migrator.end() } }
    }
}

private suspend fun callFunction(step: MigrationStep.Call, node: Node, migrations: Migrations) {
    val function = checkNotNull(migrations.functions[step.version])
    val native = step.transaction
    val sqlHandle = SqlHandle(native.sqlKey(), native, Tracer(node, native.database()))
    val transaction = Transaction(sqlHandle)
    within(sqlHandle) { function(transaction) }
}

private fun failureOf(error: Throwable): MigrationFailure {
    // Encoding replaces lone surrogates, which the native call would refuse.
    val message = error.toString().encodeToByteArray().decodeToString()
    return MigrationFailure(message, error is QuorumliteException.Conflict)
}

private fun longs(versions: List<ULong>): List<Long> = versions.map { it.toLong() }
