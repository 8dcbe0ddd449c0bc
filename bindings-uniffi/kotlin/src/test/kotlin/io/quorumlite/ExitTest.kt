package io.quorumlite

import java.nio.file.Path
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir

/** A process with an open node can exit, and keeps its writes. */
internal class ExitTest {
    @TempDir lateinit var dir: Path

    private fun assertExits(how: String, status: Int, listen: String = ""): ProcessResult {
        val ended = jvm("io.quorumlite.Exit", how, dir.resolve("n").toString(), listen).run()
        assertEquals(status, ended.status, ended.output)
        return ended
    }

    private fun rows(listen: String? = null): Long {
        var count = 0L
        test {
            val secret = listen?.let { "a secret for tests" }
            val node = Quorumlite.open(Config(dir.resolve("n")).copy(listen = listen, secret = secret))
            count = node.query("SELECT count(*) FROM t")[0].long(0)
            node.shutdown()
        }
        return count
    }

    @Test
    fun `at the end of main`() {
        assertEquals("", assertExits("", 0).output)
        assertEquals(1L, rows())
    }

    @Test
    fun `as a member of a cluster`() {
        val (listen) = freeAddresses(1)
        assertExits("", 0, listen)
        assertEquals(1L, rows(listen))
    }

    @Test
    fun `with calls in flight`() {
        assertExits("busy", 7)
        assertTrue(rows() > 1)
    }

    @Test
    fun `after application hooks, with closeAtExit off`() {
        assertEquals("", assertExits("hook", 0).output)
        assertEquals(501L, rows())
    }

    @Test
    fun `by an uncaught exception`() {
        val output = assertExits("exception", 1).output
        assertTrue("QuorumliteException.Sql (SQLITE_ERROR)" in output, output)
        assertEquals(1L, rows())
    }

    @Test
    fun `while a node opens`() {
        assertEquals("", assertExits("opening", 0, freeAddresses(1)[0]).output)
    }
}
