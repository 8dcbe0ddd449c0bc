package io.quorumlite

import java.nio.file.Path
import kotlin.random.Random
import kotlin.time.Duration.Companion.microseconds
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.delay
import kotlinx.coroutines.flow.collect
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.flowOn
import kotlinx.coroutines.flow.fold
import kotlinx.coroutines.flow.map
import kotlinx.coroutines.flow.take
import kotlinx.coroutines.flow.toList
import kotlinx.coroutines.flow.zip
import kotlinx.coroutines.joinAll
import kotlinx.coroutines.launch
import kotlinx.coroutines.withTimeoutOrNull
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Tag
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir

/** Rows 1 to `?`. */
internal const val NUMBERS =
    "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT ?) SELECT x FROM c"

/** Far above a node's limit on concurrent reads. */
private const val MANY = 300

internal class StreamTest {
    @TempDir lateinit var dir: Path

    /** Checks that read permits are free: otherwise these reads would fail with `BUSY_LIMIT`. */
    private suspend fun assertPermitsFree(node: Node) {
        assertEquals(1L, node.query("SELECT 1")[0].long(0))
        assertEquals(1L, node.queryStream("SELECT 1").first().long(0))
    }

    @Test
    @Tag("slow")
    fun `a million rows take little memory`() {
        val ended = jvm("io.quorumlite.MillionKt", dir.resolve("n").toString(), options = listOf("-Xmx48m")).run()
        assertEquals(0, ended.status, ended.output)
        val (rows, sum, grownKiB) = ended.output.trim().lines().last().split(" ").map(String::toLong)
        assertEquals(1_000_000L to 500_000_500_000L, rows to sum)
        // The rows total 300 MB.
        assertTrue(grownKiB < 100_000, "it grew by $grownKiB KiB")
    }

    @Test
    fun `a stream returns the same rows as a query`() = test {
        standalone(dir) { node ->
            node.execute("CREATE TABLE t(a, b)")
            node.execute("INSERT INTO t VALUES (NULL, ?), (1, 'x'), (-0.5, ?)", 1L shl 62, byteArrayOf(0, -1))
            val sql = "SELECT a, b, a AS a FROM t ORDER BY rowid"
            assertEquals(node.query(sql).toList(), node.queryStream(sql).toList())
            assertEquals(emptyList<Row>(), node.queryStream("SELECT a FROM t WHERE a = 5").toList())
            // Sizes around batch boundaries.
            for (n in listOf(0, 1, 255, 256, 257, 512, 1000, 1001, 5000)) {
                val numbers = node.queryStream(NUMBERS, n).map { it.long(0) }.toList()
                assertEquals((1L..n).toList(), numbers)
            }
            val levels = Consistency.entries.map { level ->
                node.queryStream("SELECT :n", mapOf("n" to 7), consistency = level).toList().single()[0]
            }
            assertEquals(Consistency.entries.map { 7L }, levels)
            assertEquals(listOf(5L), node.queryStream("SELECT ?", listOf(5)).map { it.long(0) }.toList())
        }
    }

    @Test
    fun `each collector reruns the query with the original parameters`() = test {
        standalone(dir) { node ->
            node.execute("CREATE TABLE t(a)")
            val params = mutableListOf<Any?>(10)
            val flow = node.queryStream("SELECT a + ? FROM t", params)
            params[0] = "x"
            assertEquals(emptyList<Row>(), flow.toList())
            node.execute("INSERT INTO t VALUES (1)")
            val sums = coroutineScope { List(10) { async(Dispatchers.Default) { flow.first().long(0) } }.awaitAll() }
            assertEquals(List(10) { 11L }, sums)
        }
    }

    @Test
    fun `a stream reads one snapshot during writes`() = test {
        standalone(dir) { node ->
            node.execute("CREATE TABLE t(a)")
            node.execute("INSERT INTO t $NUMBERS", 20_000)
            var n = 0L
            node.queryStream("SELECT a FROM t ORDER BY rowid").collect { row ->
                n++
                assertEquals(n, row.long(0))
                if (n % 1000 == 0L) {
                    node.execute("UPDATE t SET a = -a")
                    node.execute("DELETE FROM t WHERE rowid > ?", 20_000 - n)
                }
            }
            assertEquals(20_000L, n)
            assertEquals(0L, node.query("SELECT count(*) FROM t")[0].long(0))
        }
    }

    @Test
    @Tag("slow")
    fun `a stream stops with its collector`() = test {
        standalone(dir) { node ->
            val endless = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT x FROM c"
            val flow = node.queryStream(endless, timeout = HOUR)
            repeat(MANY) { assertEquals(3, flow.take(3).toList().size) }
            assertPermitsFree(node)
            repeat(MANY) {
                thrown<ArithmeticException> { flow.collect { throw ArithmeticException("deliberate failure") } }
            }
            assertPermitsFree(node)
            repeat(MANY) {
                // Between rows, and while the consumer is busy.
                val job = launch(Dispatchers.Default) {
                    flow.collect { row -> if (row.long(0) % 500 == 0L) delay(1.milliseconds) }
                }
                delay((it % 5).milliseconds)
                job.cancelAndJoin()
            }
            assertPermitsFree(node)
            // Cancel while waiting for the first row.
            val waiting = node.queryStream(ENDLESS, timeout = HOUR)
            List(MANY) { launch(Dispatchers.Default) { waiting.collect { } } }
                .also { delay(500.milliseconds) }
                .forEach { it.cancelAndJoin() }
            assertPermitsFree(node)
            assertNull(withTimeoutOrNull(100.milliseconds) { waiting.toList() })
            assertPermitsFree(node)
        }
    }

    @Test
    @Tag("slow")
    fun `a stream cancelled as it starts does not leak`() = test {
        standalone(dir) { node ->
            val flow = node.queryStream(NUMBERS, 1_000_000)
            val random = Random(1)
            repeat(5_000) { withTimeoutOrNull(random.nextInt(2_000).microseconds) { flow.collect { } } }
            assertPermitsFree(node)
        }
    }

    @Test
    @Tag("slow")
    fun `random cancellation of concurrent reads and streams`() = test {
        standalone(dir) { node ->
            node.execute("CREATE TABLE t(a)")
            node.execute("INSERT INTO t $NUMBERS", 5_000)
            val random = Random(3)
            repeat(10) {
                List(100) { i ->
                        val pause = random.nextInt(20_000).microseconds
                        launch(Dispatchers.Default) {
                            val read = launch {
                                when (i % 4) {
                                    0 -> node.queryStream("SELECT a FROM t").flowOn(Dispatchers.IO).collect { }
                                    1 -> node.queryStream(ENDLESS, timeout = HOUR).collect { }
                                    2 -> node.queryStream(NUMBERS, 1_000_000).collect { }
                                    else -> node.query(ENDLESS, timeout = HOUR)
                                }
                            }
                            delay(pause)
                            read.cancelAndJoin()
                        }
                    }
                    .joinAll()
            }
            assertPermitsFree(node)
            val flow = node.queryStream("SELECT a FROM t ORDER BY rowid").map { it.long(0) }
            assertEquals((1L..5_000).map { it * 2 }, flow.zip(flow) { a, b -> a + b }.toList())
        }
    }

    @Test
    fun `closing the node ends its streams`() = test {
        standalone(dir) { node ->
            var begun = 0
            val flow = node.queryStream(NUMBERS, 100_000_000)
            val collector = async(Dispatchers.Default) {
                thrown<QuorumliteException.Closed> { flow.collect { begun++ } }
            }
            val waiting = async(Dispatchers.Default) {
                thrown<QuorumliteException.Closed> { node.queryStream(ENDLESS, timeout = HOUR).toList() }
            }
            while (begun == 0) delay(1.milliseconds)
            delay(200.milliseconds)
            node.close()
            assertEquals(listOf("CLOSED", "CLOSED"), listOf(collector.await().code, waiting.await().code))
            assertEquals("CLOSED", thrown<QuorumliteException.Closed> { flow.toList() }.code)
        }
    }

    @Test
    fun `stream errors`() = test {
        standalone(dir) { node ->
            node.execute("CREATE TABLE t(a)")
            suspend fun code(flow: kotlinx.coroutines.flow.Flow<Row>): String =
                thrown<QuorumliteException> { flow.collect { delay(300.milliseconds) } }.code
            assertEquals("SQLITE_ERROR", code(node.queryStream("SELECT nothing FROM t")))
            thrown<QuorumliteException.Forbidden> { node.queryStream("DELETE FROM t").toList() }
            assertEquals("TIMEOUT", code(node.queryStream(ENDLESS, timeout = 200.milliseconds)))
            val large = node.queryStream(
                "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT zeroblob(1000000) FROM c",
                idleTimeout = 50.milliseconds,
            )
            assertEquals("BUSY_TRANSACTION_TIME", code(large))
            // The call rejects invalid arguments before collection starts.
            assertTrue(runCatching { node.queryStream("SELECT ?", Any()) }.exceptionOrNull() is IllegalArgumentException)
            assertTrue(
                runCatching { node.queryStream("SELECT 1", idleTimeout = (-1).seconds) }.exceptionOrNull()
                    is IllegalArgumentException
            )
            assertPermitsFree(node)
        }
    }
}
