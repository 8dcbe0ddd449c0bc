package io.quorumlite

import java.io.File
import java.nio.file.Path
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.condition.EnabledOnOs
import org.junit.jupiter.api.condition.OS
import org.junit.jupiter.api.io.TempDir

/** A process that closes its standard streams, blocks signals, or may start no more threads. */
internal class HostTest {
    @TempDir lateinit var dir: Path

    private fun program(how: String, vararg options: String) =
        jvm("io.quorumlite.Host", how, dir.toString(), options = options.toList())

    @Test
    fun `output to closed standard streams corrupts no file`() = test {
        assertEquals(0, program("streams").run().status)
        val files = dir.resolve("n").toFile().walk().filter { it.isFile }.toList()
        assertTrue(files.size > 5)
        assertEquals(listOf<File>(), files.filter { "a message that" in it.readText(Charsets.ISO_8859_1) })
        assertTrue(Quorumlite.check("$dir/n").ok)
        val node = Quorumlite.open("$dir/n")
        assertEquals(30L, node.query("SELECT count(*) FROM t")[0].long(0))
        node.shutdown()
    }

    /** Needs -Xrs: otherwise the JVM unblocks signals in all its threads. */
    @Test
    @EnabledOnOs(OS.LINUX, disabledReason = "the system does not expose signal masks")
    fun `library threads block application signals`() {
        assertEquals(ProcessResult(0, "true []\n"), program("signals", "-Xrs").run())
    }

    @Test
    @EnabledOnOs(OS.LINUX, disabledReason = "threads are counted in another way")
    fun `thread exhaustion`() {
        // The system does not count root's threads. Files stay readable.
        val other =
            "setpriv --reuid 54323 --clear-groups --inh-caps +dac_override --ambient-caps +dac_override".split(" ")
        val may = runCatching { ProcessBuilder(other + "true").run().status == 0 }
        skipUnless(may.getOrDefault(false), "root and setpriv")
        val java = program("threads", "-XX:+UseSerialGC", "-XX:-UseDynamicNumberOfCompilerThreads")
        java.command(other + java.command())
        val (status, output) = java.run()
        assertEquals(0, status, output)
        assertTrue(Regex("([6-9]|1\\d) refused\n").matches(output), output)
    }
}
