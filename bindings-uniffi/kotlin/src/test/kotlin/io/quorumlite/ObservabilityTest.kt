package io.quorumlite

import java.nio.file.Path
import java.util.concurrent.LinkedBlockingQueue
import java.util.concurrent.TimeUnit
import kotlin.io.path.writeText
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.async
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.toList
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.assertThrows
import org.junit.jupiter.api.io.TempDir

internal class ObservabilityTest {
    @TempDir lateinit var dir: Path

    @Test
    fun `events are a flow that ends with its node`() = test {
        val node = Quorumlite.open(Config(dir.resolve("n")).copy(timeout = 30.seconds))
        val status = node.status()
        assertNull(status.notServing)
        val first = node.events().first()
        assertEquals(Triple("leader_changed", status.leaderId, status.term), Triple(first.kind, first.nodeId, first.term))
        node.execute("CREATE TABLE t(a)")
        val written = "quorumlite_writes_total{node=\"${status.nodeId}\"} 1\n"
        assertTrue(written in node.metricsText())
        // Start collecting before the node closes.
        val events = async(start = CoroutineStart.UNDISPATCHED) { node.events().toList() }
        node.shutdown()
        assertTrue(events.await().all { it.kind == "leader_changed" })
    }

    @Test
    fun `warnings reach the platform's logger by default`() {
        val ended = jvm("io.quorumlite.ImportWithWarning", dir.toString()).run()
        assertEquals(0, ended.status, ended.output)
        assertTrue("foreign keys of b" in ended.output, ended.output)
    }

    @Test
    fun `log records reach the callback`() = test {
        val records = LinkedBlockingQueue<LogRecord>()
        Quorumlite.startLogging(LogLevel.WARNING) { records.add(it) }
        val (one, two) = freeAddresses(2)
        val node = Quorumlite.open(Config(dir.resolve("1")).copy(nodeId = "one", listen = one, secret = "the right test secret"))
        val unauthenticated = Config(dir.resolve("2")).copy(listen = two, join = listOf(one), secret = "the wrong test secret")
        assertThrows<QuorumliteException> { Quorumlite.open(unauthenticated.copy(timeout = 30.seconds)) }
        val refused =
            generateSequence { records.poll(30, TimeUnit.SECONDS) }.first { it.message.startsWith("refused a peer") }
        assertEquals(LogLevel.WARNING to "one", refused.level to refused.nodeId)
        Quorumlite.startLogging(LogLevel.OFF)
        node.shutdown()
    }
}

internal object ImportWithWarning {
    @JvmStatic
    fun main(args: Array<String>) {
        val dir = Path.of(args[0])
        val dump = dir.resolve("dump.sql")
        dump.writeText("CREATE TABLE a(id PRIMARY KEY); CREATE TABLE b(a REFERENCES a);")
        runBlocking { Quorumlite.open(Config(dir.resolve("n")).copy(importFile = dump.toString())) }
    }
}
