package io.quorumlite

import java.nio.file.Path
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.delay
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withContext
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Tag
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.condition.DisabledOnOs
import org.junit.jupiter.api.condition.OS
import org.junit.jupiter.api.io.TempDir

/** A learner process: prints its row count and role for each input line. */
internal object LearnerProcess {
    @JvmStatic
    fun main(args: Array<String>) = runBlocking {
        val (dir, listen, first, secret) = args
        val config = member(Path.of(dir), "phone", listen, first).copy(role = Role.LEARNER, secret = secret)
        Quorumlite.open(config).use { node ->
            for (line in generateSequence(::readlnOrNull)) {
                val level = Consistency.valueOf(line)
                val rows = node.query("SELECT count(*) FROM t", consistency = level, timeout = 60.seconds)
                println("${rows[0].long(0)} ${node.status().role}")
            }
        }
    }
}

internal class LearnerTest {
    @TempDir lateinit var dir: Path

    @Test
    fun `a learner reads and forwards, and does not vote`() = test {
        val addresses = freeAddresses(2)
        val voter = Quorumlite.open(member(dir, "voter", addresses[0], addresses[0]))
        val asLearner = member(dir, "phone", addresses[1], addresses[0]).copy(role = Role.LEARNER)
        val learner = Quorumlite.open(asLearner)
        assertEquals(listOf(Role.LEARNER, "learner"), learner.status().let { listOf(it.role, it.state) })
        learner.execute("CREATE TABLE t(a)")
        learner.execute("INSERT INTO t VALUES (1)")
        // A local read sees the learner's own write.
        assertEquals(1L, learner.query("SELECT count(*) FROM t")[0].long(0))
        thrown<QuorumliteException.Config> { voter.transferLeadership("phone") }
        // The voter continues without the learner, which catches up when it returns.
        learner.shutdown()
        voter.execute("INSERT INTO t VALUES (2)")
        val again = Quorumlite.open(asLearner)
        val linearizable = again.query("SELECT a FROM t ORDER BY a", consistency = Consistency.LINEARIZABLE)
        assertEquals(listOf(listOf<Any?>(1L), listOf<Any?>(2L)), linearizable.lists())
        assertEquals(Role.LEARNER, voter.members().single { it.nodeId == "phone" }.role)
        again.shutdown()
        voter.shutdown()
    }

    @Test
    @DisabledOnOs(OS.WINDOWS, disabledReason = "has no SIGSTOP")
    @Tag("slow")
    fun `a suspended learner catches up without an election`() = test {
        startCluster().use { cluster ->
            val n1 = cluster.nodes[0]
            n1.execute("CREATE TABLE t(a)")
            val before = n1.status().let { it.leaderId to it.term }
            val (listen) = freeAddresses(1)
            val secret = cluster.urls[0].substringAfter("secret=")
            // If the parent dies, the child's input closes and it exits.
            val phone =
                jvm("io.quorumlite.LearnerProcess", dir.toString(), listen, n1.status().address!!, secret)
                    .redirectError(ProcessBuilder.Redirect.INHERIT)
                    .start()
            suspend fun ask(line: String): String =
                withContext(Dispatchers.IO) {
                    phone.outputWriter().run {
                        write("$line\n")
                        flush()
                    }
                    phone.inputReader().readLine()
                }
            try {
                assertEquals("0 LEARNER", ask("LINEARIZABLE"))
                signal("STOP", phone.pid())
                // Wait until the learner is reported unreachable.
                var i = 0
                while (n1.members().single { it.nodeId == "phone" }.reachable == true) {
                    n1.execute("INSERT INTO t VALUES (?)", i++)
                }
                repeat(200) { n1.execute("INSERT INTO t VALUES (?)", i++) }
                // Longer than any election timeout.
                delay(5.seconds)
                signal("CONT", phone.pid())
                assertEquals("$i LEARNER", ask("LINEARIZABLE"))
                assertEquals("$i LEARNER", ask("NONE"))
                n1.execute("INSERT INTO t VALUES (?)", i)
                assertEquals(before, n1.status().let { it.leaderId to it.term })
                assertEquals(true, n1.members().single { it.nodeId == "phone" }.reachable)
            } finally {
                signal("CONT", phone.pid())
                phone.outputStream.close()
                withContext(Dispatchers.IO) { assertEquals(0, phone.waitFor()) }
            }
        }
    }

    private fun signal(name: String, pid: Long) {
        assertEquals(0, ProcessBuilder("kill", "-$name", "$pid").run().status)
    }
}
