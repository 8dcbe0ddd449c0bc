package io.quorumlite

import java.nio.file.Path
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.assertThrows
import org.junit.jupiter.api.io.TempDir

internal class LibraryTest {
    @TempDir lateinit var dir: Path

    private fun maps(vararg files: String) = files.joinToString("") { "7f00-7f10 r-xp 00000000 fe:00 17    $it\n" }

    @Test
    fun `the C library is the one that the process has loaded`() {
        val glibc = listOf("/usr/lib/x86_64-linux-gnu/libc.so.6", "/usr/lib64/libc-2.17.so", "/lib/libc.so.6 (deleted)")
        for (file in glibc) {
            assertEquals("linux-x86-64", platform("linux-x86-64", maps("/opt/musl/java", file, "[stack]")), file)
        }
        for (file in listOf("/lib/ld-musl-aarch64.so.1", "/usr/lib/aarch64-linux-musl/libc.so")) {
            assertEquals("linux-aarch64-musl", platform("linux-aarch64", maps(file, "/lib/libgcompat.so.0")), file)
        }
        assertEquals("linux-x86-64", platform("linux-x86-64", null))
        assertEquals("darwin-aarch64", platform("darwin-aarch64", ""))
    }

    @Test
    fun `a platform without a library is told what to do`() {
        val message = assertThrows<UnsatisfiedLinkError> { libraryResource("freebsd-riscv64") }.message.orEmpty()
        assertTrue("freebsd-riscv64" in message && "-Dquorumlite.library=" in message, message)
    }

    @Test
    fun `a library of one's own is taken in place of the jar's`() {
        val missing = dir.resolve("missing.so")
        val ended = jvm(OpenOnce::class.java.name, "$dir/n", options = listOf("-Dquorumlite.library=$missing")).run()
        assertEquals(1, ended.status, ended.output)
        assertTrue("native library $missing could not be loaded" in ended.output, ended.output)
    }
}

internal object OpenOnce {
    @JvmStatic fun main(args: Array<String>) = test { Quorumlite.open(args[0]).close() }
}
