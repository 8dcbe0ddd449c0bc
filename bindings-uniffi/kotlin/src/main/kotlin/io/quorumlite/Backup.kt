package io.quorumlite

import io.quorumlite.ffi.BackupOptions
import io.quorumlite.ffi.BackupStep
import io.quorumlite.ffi.NativeBackup
import io.quorumlite.ffi.NativeUpload
import java.io.InputStream
import java.io.OutputStream
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.runInterruptible

/** What a backup is. */
public enum class BackupFormat {
    /** A database file that everything opens that knows SQLite. */
    SQLITE,

    /** A text of SQL statements, for the `sqlite3` shell and for [Node.executeScriptFile]. */
    SQL,
}

/**
 * What a file has in it that was written or loaded.
 *
 * @property index the log index at which that is the content: all that was written up to there, and nothing later.
 * @property bytes its size.
 */
public data class BackupSummary(val index: Long, val bytes: Long)

/**
 * How far a backup is.
 *
 * @property stage `copy`, `vacuum`, `check`, `dump` and `compress`, in this order, as far as they are wanted.
 * @property done bytes of this stage that are done.
 * @property total bytes that this stage reads.
 */
public data class BackupProgress(val stage: String, val done: Long, val total: Long)

/** So many bytes are read at once. */
private const val CHUNK = 1 shl 20

internal fun summary(s: io.quorumlite.ffi.BackupSummary): BackupSummary = BackupSummary(s.index.toLong(), s.bytes.toLong())

internal fun backupOptions(
    format: BackupFormat,
    overwrite: Boolean,
    vacuum: Boolean,
    compress: Boolean,
    after: Long,
): BackupOptions {
    require(after >= 0) { "after must be an index in the log, not $after" }
    val kind =
        when (format) {
            BackupFormat.SQLITE -> io.quorumlite.ffi.BackupFormat.SQLITE
            BackupFormat.SQL -> io.quorumlite.ffi.BackupFormat.SQL
        }
    return BackupOptions(kind, overwrite, vacuum, compress, after.toULong())
}

/** Takes the steps of [backup], which ends with this call. */
internal suspend fun follow(backup: NativeBackup, to: OutputStream?, progress: (BackupProgress) -> Unit): BackupSummary {
    try {
        while (true) {
            when (val step = outcome { backup.nextStep() }) {
                is BackupStep.Progress -> progress(BackupProgress(step.stage, step.done.toLong(), step.total.toLong()))
                is BackupStep.Chunk -> runInterruptible(Dispatchers.IO) { to?.write(step.bytes) }
                is BackupStep.Done -> {
                    if (to != null) runInterruptible(Dispatchers.IO) { to.flush() }
                    return summary(step.summary)
                }
            }
        }
    } finally {
        backup.end()
        backup.destroy()
    }
}

/** Hands all of [from] to [upload], which ends with this call, and has it loaded. */
internal suspend fun fill(upload: NativeUpload, from: InputStream): BackupSummary {
    try {
        val buffer = ByteArray(CHUNK)
        while (true) {
            val count = runInterruptible(Dispatchers.IO) { from.read(buffer) }
            if (count < 0) return summary(endable { upload.finish(it) })
            val chunk = buffer.copyOf(count)
            outcome { upload.add(chunk) }
        }
    } finally {
        upload.end()
        upload.destroy()
    }
}
