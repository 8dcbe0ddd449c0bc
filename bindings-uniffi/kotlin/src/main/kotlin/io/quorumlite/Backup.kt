package io.quorumlite

import io.quorumlite.ffi.BackupStep
import io.quorumlite.ffi.NativeBackup
import io.quorumlite.ffi.NativeUpload
import java.io.InputStream
import java.io.OutputStream
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.runInterruptible

/** The format of a backup. */
public enum class BackupFormat {
    /** An SQLite database file. */
    SQLITE,

    /** An SQL script, for the `sqlite3` shell or [Node.executeScriptFile]. */
    SQL,
}

/**
 * The result of a backup or load.
 *
 * @property index the log index that the content corresponds to exactly.
 * @property bytes the file size.
 * @property warnings after a load: how the schema behaves differently here than with the defaults of SQLite.
 */
public data class BackupSummary(val index: Long, val bytes: Long, val warnings: List<String> = emptyList())

/**
 * The progress of a backup.
 *
 * @property stage `copy`, `vacuum`, `check`, `dump` or `compress`, in this order, as needed.
 * @property done the bytes processed in this stage.
 * @property total the bytes to process in this stage.
 */
public data class BackupProgress(val stage: String, val done: Long, val total: Long)

/** The read buffer size, in bytes. */
private const val CHUNK_BYTES = 1 shl 20

internal fun summary(s: io.quorumlite.ffi.BackupSummary): BackupSummary =
    BackupSummary(s.index.toLong(), s.bytes.toLong(), s.warnings)

internal fun BackupFormat.toNative() = io.quorumlite.ffi.BackupFormat.valueOf(name)

/** Runs [backup] to completion and closes it. */
internal suspend fun runBackup(backup: NativeBackup, to: OutputStream?, progress: (BackupProgress) -> Unit): BackupSummary {
    try {
        while (true) {
            when (val step = detachable { backup.nextStep() }) {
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

/** Copies [from] into [upload], loads it, and closes the upload. */
internal suspend fun runUpload(upload: NativeUpload, from: InputStream): BackupSummary {
    try {
        val buffer = ByteArray(CHUNK_BYTES)
        while (true) {
            val count = runInterruptible(Dispatchers.IO) { from.read(buffer) }
            if (count < 0) return summary(cancellable { upload.finish(it) })
            val chunk = buffer.copyOf(count)
            detachable { upload.add(chunk) }
        }
    } finally {
        upload.end()
        upload.destroy()
    }
}
