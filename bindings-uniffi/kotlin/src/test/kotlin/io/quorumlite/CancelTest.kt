package io.quorumlite

import java.nio.file.Path
import kotlin.random.Random
import kotlin.time.Duration.Companion.milliseconds
import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.delay
import kotlinx.coroutines.launch
import kotlinx.coroutines.withTimeoutOrNull
import kotlinx.coroutines.yield
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir

internal class CancelTest {
    @TempDir lateinit var dir: Path

    /** Returns when a read finds no permit, because endless ones hold them all. */
    private suspend fun awaitPermitsTaken(node: Node) {
        while (true) {
            val error = thrown<QuorumliteException> { node.query(ENDLESS, timeout = 10.milliseconds) }
            if (error.code == "BUSY_LIMIT") return
            assertEquals("TIMEOUT", error.code)
        }
    }

    @Test
    fun `a cancelled call does not wait for its timeout`() = test {
        standalone(dir) { node ->
            val call = launch(Dispatchers.Default) { node.query(ENDLESS, timeout = HOUR) }
            // Let the call start and take a pooled connection.
            repeat(5) { node.query("SELECT 1") }
            call.cancelAndJoin()
            assertEquals(1L, node.query("SELECT 1")[0].long(0))
            assertNull(withTimeoutOrNull(100.milliseconds) { node.query(ENDLESS, timeout = HOUR) })
        }
    }

    @Test
    fun `cancelled reads stop`() = test {
        standalone(dir) { node ->
            for (level in Consistency.entries) {
                // More reads than permits, so some are queued.
                val calls =
                    List(200) {
                        launch(Dispatchers.Default) {
                            node.query(ENDLESS, consistency = level, timeout = HOUR)
                        }
                    }
                awaitPermitsTaken(node)
                calls.forEach { it.cancel() }
                calls.forEach { it.join() }
                // It needs a permit, too.
                assertEquals(1L, node.query("SELECT 1")[0].long(0))
            }
        }
    }

    @Test
    fun `a call cancelled in advance writes nothing`() = test {
        standalone(dir) { node ->
            node.execute("CREATE TABLE t(a)")
            val job = launch {
                coroutineContext[kotlinx.coroutines.Job]!!.cancel()
                node.execute("INSERT INTO t VALUES (1)")
            }
            job.join()
            assertTrue(job.isCancelled)
            // Writes are applied in order, so a cancelled one would be visible after this one.
            node.execute("CREATE TABLE later(a)")
            val rows = node.query("SELECT count(*) FROM t")
            assertEquals(0L, rows[0].long(0))
        }
    }

    @Test
    fun `cancelled writes are atomic`() = test {
        standalone(dir) { node ->
            node.execute("CREATE TABLE t(a, b)")
            val random = Random(1)
            val calls =
                List(300) { i ->
                    val pause = random.nextInt(0, 3_000)
                    async(Dispatchers.Default) {
                        val call = async(start = CoroutineStart.UNDISPATCHED) {
                            node.executeBatch(
                                listOf(
                                    Statement("INSERT INTO t VALUES (?, 1)", i),
                                    Statement("INSERT INTO t VALUES (?, 2)", i),
                                )
                            )
                        }
                        // Cancel some immediately, so they are in flight even on a busy machine.
                        if (i % 10 != 0) {
                            delay((pause / 1000).milliseconds)
                            repeat(pause % 1000) { yield() }
                        }
                        call.cancel()
                        try {
                            call.await()
                            true
                        } catch (_: CancellationException) {
                            false
                        }
                    }
                }
            val acknowledged = calls.awaitAll()
            // Writes are applied in order, so this one follows all that were sent.
            node.execute("CREATE TABLE later(a)")
            val rows = node.query("SELECT a, count(*), sum(b) FROM t GROUP BY a")
            assertTrue(rows.all { it.long(1) == 2L && it.long(2) == 3L }, rows.toString())
            val written = rows.map { it.int(0) }.toSet()
            acknowledged.forEachIndexed { i, yes -> if (yes) assertTrue(i in written, "$i was lost") }
            assertTrue(acknowledged.any { !it }, "none was cancelled in time")
        }
    }

    @Test
    fun `a cancelled open releases the directory`() = test {
        val (listen, unreachable) = freeAddresses(2)
        val config =
            Config(
                dir.resolve("n").toString(),
                listen = listen,
                join = listOf(unreachable),
                secret = "a secret for tests",
                timeout = HOUR,
            )
        assertNull(withTimeoutOrNull(200.milliseconds) { Quorumlite.open(config) })
        // The directory and the port are free again, soon.
        val withoutJoin = config.copy(join = emptyList())
        while (true) {
            try {
                Quorumlite.open(withoutJoin).shutdown()
                break
            } catch (e: QuorumliteException) {
                delay(20.milliseconds)
            }
        }
    }

    @Test
    fun `a cancelled open leaks no node`() = test {
        repeat(30) { i ->
            val config = Config(dir.resolve("n$i"))
            withTimeoutOrNull((i * 2).milliseconds) { Quorumlite.open(config).shutdown() }
        }
        // Every node that opened after its caller was cancelled must close.
        while (io.quorumlite.ffi.openNodes() != 0UL) {
            System.gc()
            delay(20.milliseconds)
        }
    }

    @Test
    fun `a cancelled shutdown completes`() = test {
        val node = Quorumlite.open(dir.resolve("n").toString())
        launch { node.shutdown() }.cancelAndJoin()
        node.shutdown()
        assertTrue(node.isClosed)
        thrown<QuorumliteException.Closed> { node.query("SELECT 1") }
    }
}
