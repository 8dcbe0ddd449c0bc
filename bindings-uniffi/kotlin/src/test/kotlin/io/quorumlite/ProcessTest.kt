package io.quorumlite

import java.nio.file.Files
import java.nio.file.Path
import java.sql.DriverManager
import java.sql.SQLException
import java.util.concurrent.CyclicBarrier
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withTimeout
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.assertThrows
import org.junit.jupiter.api.io.TempDir

/** Interference from the host application with an open node's files and with threads. */
internal class ProcessTest {
    @TempDir lateinit var dir: Path

    /** Large writes create many segments of the log. */
    private suspend fun write(node: Node) = node.execute("INSERT INTO t VALUES (?)", ByteArray(100_000) { 1 })

    private fun config(at: Path) = Config(at).copy(maxLogBytes = 4L shl 20)

    private suspend fun count(at: Path): Long {
        assertTrue(Quorumlite.check(at.toString()).ok)
        val node = Quorumlite.open(Config(at))
        return node.query("SELECT count(*) FROM t")[0].long(0).also { node.shutdown() }
    }

    @Test
    fun `another SQLite in the process can read, and cannot write`() = test {
        val node = Quorumlite.open(config(dir.resolve("n")))
        node.execute("CREATE TABLE t(a)")
        for (rows in 1..60) {
            write(node)
            DriverManager.getConnection("jdbc:sqlite:${dir.resolve("n/main.db")}?busy_timeout=0").use { plain ->
                assertEquals(rows, plain.createStatement().use { it.executeQuery("SELECT count(*) FROM t").getInt(1) })
                val e = assertThrows<SQLException> { plain.createStatement().execute("DELETE FROM t") }
                assertTrue("locked" in e.message!!, e.message)
            }
        }
        node.shutdown()
        assertEquals(60L, count(dir.resolve("n")))
    }

    @Test
    fun `retargeting a symlink does not affect another node`() = test {
        val (one, two) = listOf("one", "two").map { Files.createDirectory(dir.resolve(it)) }
        val other = Quorumlite.open(config(two.resolve("data")))
        other.execute("CREATE TABLE t(a)")
        repeat(60) { write(other) }
        other.shutdown()
        val link = Files.createSymbolicLink(dir.resolve("current"), one)
        val node = Quorumlite.open(config(link.resolve("data")))
        node.execute("CREATE TABLE t(a)")
        Files.delete(link)
        Files.createSymbolicLink(link, two)
        repeat(90) { write(node) }
        node.shutdown()
        assertEquals(listOf(90L, 60L), listOf(one, two).map { count(it.resolve("data")) })
    }

    @Test
    fun `moving the directory stops the node without data loss`() = test {
        val node = Quorumlite.open(config(dir.resolve("n")))
        node.execute("CREATE TABLE t(a)")
        Files.move(dir.resolve("n"), dir.resolve("moved"))
        var written = 0L
        val e = thrown<QuorumliteException> { while (written < 1_000) write(node).also { written++ } }
        assertTrue("STORAGE_REPLACED" in "${e.code} ${e.message}", e.message)
        node.shutdown()
        // The one that was refused may have been applied.
        assertTrue(count(dir.resolve("moved")) - written in 0L..1L)
    }

    @Test
    fun `open after the directory was removed gives a new node`() = test {
        val removed = Quorumlite.open(config(dir.resolve("n")))
        removed.execute("CREATE TABLE old(a)")
        dir.resolve("n").toFile().deleteRecursively()
        val node = Quorumlite.open(config(dir.resolve("n")))
        node.execute("CREATE TABLE t(a)")
        assertEquals(listOf(listOf<Any?>("t")), node.query("SELECT name FROM sqlite_schema").lists())
        removed.shutdown()
        node.execute("INSERT INTO t VALUES (1)")
        node.shutdown()
        assertEquals(1L, count(dir.resolve("n")))
    }

    @Test
    fun `a wildcard address cannot be advertised`() = test {
        for (advertise in listOf("0.0.0.0:7001", "[::]:7001")) {
            val config = Config(dir.resolve("n")).copy(listen = "127.0.0.1:7001", advertise = advertise, secret = "a secret for tests")
            assertEquals("CONFIG_INVALID", thrown<QuorumliteException.Config> { Quorumlite.open(config) }.code)
        }
    }

    @Test
    fun `calls complete when all dispatcher threads are blocked`() = test {
        standalone(dir) { node ->
            for ((dispatcher, threads) in
                listOf(
                    Dispatchers.Default to Runtime.getRuntime().availableProcessors().coerceAtLeast(2),
                    Dispatchers.IO to Runtime.getRuntime().availableProcessors().coerceAtLeast(64),
                )) {
                val all = CyclicBarrier(threads)
                val calls = List(threads) {
                    async(dispatcher) {
                        all.await()
                        runBlocking { withTimeout(30.seconds) { node.query("SELECT 1")[0].long(0) } }
                    }
                }
                assertEquals(threads.toLong(), calls.awaitAll().sum())
            }
        }
    }
}
