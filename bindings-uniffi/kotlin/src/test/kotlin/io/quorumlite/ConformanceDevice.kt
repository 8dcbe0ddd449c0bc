package io.quorumlite

import java.nio.file.Files
import java.nio.file.Path
import kotlin.time.Duration.Companion.seconds
import org.junit.jupiter.api.Assertions.assertTrue

/** The device of a conformance case, which is suspended between its steps. */
internal class CaseDevice : AutoCloseable {
    private var directory: Path? = null
    private var opened: Node? = null

    val node: Node get() = checkNotNull(opened) { "an earlier step opens the device" }

    /** Runs the action of a `device` step, and returns its rows. */
    suspend fun perform(action: String, member: Node, token: String?): List<List<Any?>> =
        when (action) {
            "open" -> {
                val dir = Files.createTempDirectory("quorumlite")
                directory = dir
                val join = listOf(checkNotNull(member.status().address))
                val config = Config(dir).copy(role = Role.LEARNER, join = join, token = token)
                opened = Quorumlite.open(config.copy(offlineWrites = true, timeout = 30.seconds))
                sync()
            }
            "sync" -> sync()
            "rejected" -> oldestRejected().rows.flatMap { rejectedLines(it) }
            "dismiss" -> {
                node.outbox.dismiss(oldestRejected().id)
                emptyList()
            }
            "apply_again" -> {
                val id = node.outbox.applyAgain(oldestRejected().id)
                val added = node.outbox.pending().last()
                assertTrue(added.id == id && added.rejectedAtMs == null)
                emptyList()
            }
            else -> error("unknown device action $action")
        }

    override fun close() {
        opened?.close()
        directory?.toFile()?.deleteRecursively()
    }

    /** Returns the code of each rejected write. */
    private suspend fun sync(): List<List<Any?>> {
        node.resume()
        node.outbox.flush()
        node.query("SELECT 1", consistency = Consistency.LINEARIZABLE)
        node.suspend()
        val rejected = node.outbox.rejected()
        assertTrue(rejected.all { it.addedAtMs > 0 && checkNotNull(it.rejectedAtMs) > 0 })
        return rejected.map { listOf<Any?>(it.error?.code) }
    }

    private suspend fun oldestRejected(): OutboxWrite = node.outbox.rejected().first()
}

/** A row of a rejected write as the cases write it. */
private fun rejectedLines(row: OutboxRow): List<List<Any?>> {
    val lines = ArrayList<List<Any?>>()
    lines.add(listOf(row.table) + row.key)
    for ((word, image) in listOf("seen" to row.seen, "wanted" to row.wanted, "found" to row.found)) {
        if (image == null) continue
        val line = mutableListOf<Any?>(word)
        line.addAll(image.toMap().toSortedMap().values)
        lines.add(line)
    }
    return lines
}
