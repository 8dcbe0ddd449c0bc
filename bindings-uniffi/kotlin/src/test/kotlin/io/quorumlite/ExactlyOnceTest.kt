package io.quorumlite

import java.nio.file.Path
import kotlin.time.Duration.Companion.seconds
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir

/** Idempotency keys and queued writes. */
internal class ExactlyOnceTest {
    @TempDir lateinit var dir: Path

    private val insert = "INSERT INTO t(v) VALUES (?)"

    private suspend fun rows(node: Node): Int = node.query("SELECT * FROM t").size

    @Test
    fun `an idempotency key survives a restart`() = test {
        val results = mutableListOf<List<Long>>()
        repeat(2) {
            standalone(dir) { node ->
                node.execute("CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, v)")
                val one = node.execute(insert, "a", key = "k")
                val batch = node.executeBatch(listOf(Statement(insert, "b")), key = "batch")
                results += listOf(one, batch[0]).flatMap { listOf(it.lastInsertRowid, it.index) }
                val other = thrown<QuorumliteException.Config> { node.execute(insert, "c", key = "k") }
                assertEquals("CONFIG_KEY_REUSED", other.code)
                assertEquals(2, rows(node))
            }
        }
        assertEquals(results[0], results[1])
    }

    @Test
    fun `a transaction with a key commits once`() = test {
        standalone(dir) { node ->
            node.execute("CREATE TABLE t(v)")
            node.transaction(key = "k") { it.execute(insert, 1) }
            val again =
                thrown<QuorumliteException.AlreadyCommitted> {
                    node.transaction(key = "k") { it.execute(insert, 1) }
                }
            assertEquals("ALREADY_COMMITTED", again.code)
            assertEquals(1, rows(node))
        }
    }

    @Test
    fun `queued writes have separate results and are flushed on close`() = test {
        standalone(dir) { node ->
            node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
            val writes = (1..1000).map { node.enqueue(insert, it) }
            val wrong = node.enqueue("INSERT INTO nowhere VALUES (:a)", mapOf("a" to 1), timeout = 60.seconds)
            thrown<QuorumliteException.Sql> { node.flush(30.seconds) }
            assertEquals((1L..1000L).toList(), writes.map { it.await().lastInsertRowid })
            thrown<QuorumliteException.Sql> { wrong.await() }
            repeat(1000) { node.enqueue(insert, listOf(it)) }
        }
        standalone(dir) { node -> assertEquals(2000, rows(node)) }
    }
}
