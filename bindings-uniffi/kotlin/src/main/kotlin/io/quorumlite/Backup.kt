package io.quorumlite

import io.quorumlite.ffi.BackupStep
import io.quorumlite.ffi.NativeBackup
import io.quorumlite.ffi.NativeUpload
import java.io.InputStream
import java.io.OutputStream
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.runInterruptible

/** The read buffer size, in bytes. */
private const val CHUNK_BYTES = 1 shl 20

/** Runs [backup] to completion and closes it. */
internal suspend fun runBackup(backup: NativeBackup, to: OutputStream?, progress: (BackupProgress) -> Unit): BackupSummary {
    try {
        while (true) {
            when (val step = detachable { backup.nextStep() }) {
                is BackupStep.Progress -> progress(step.progress.toPublic())
                is BackupStep.Chunk -> runInterruptible(Dispatchers.IO) { to?.write(step.bytes) }
                is BackupStep.Done -> {
                    if (to != null) runInterruptible(Dispatchers.IO) { to.flush() }
                    return step.summary.toPublic()
                }
            }
        }
    } finally {
        backup.end()
        backup.destroy()
    }
}

/** Copies [from] into [upload], loads it, and closes the upload. */
internal suspend fun runUpload(upload: NativeUpload, from: InputStream, key: String?): BackupSummary {
    try {
        val buffer = ByteArray(CHUNK_BYTES)
        while (true) {
            val count = runInterruptible(Dispatchers.IO) { from.read(buffer) }
            if (count < 0) return cancellable { upload.finish(key, it) }.toPublic()
            val chunk = buffer.copyOf(count)
            detachable { upload.add(chunk) }
        }
    } finally {
        upload.end()
        upload.destroy()
    }
}
