package io.quorumlite

import com.sun.jna.Native
import com.sun.jna.Platform
import java.nio.file.Path
import kotlin.io.path.createFile
import kotlin.io.path.writeText
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.assertThrows
import org.junit.jupiter.api.condition.EnabledOnOs
import org.junit.jupiter.api.condition.OS
import org.junit.jupiter.api.io.TempDir

internal class LibraryTest {
    @TempDir lateinit var dir: Path

    private fun maps(vararg files: String) = files.joinToString("") { "7f00-7f10 r-xp 00000000 fe:00 17    $it\n" }

    @Test
    fun `libc is detected from the memory maps`() {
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
    fun `an unsupported platform gives a helpful error`() {
        val message = assertThrows<UnsatisfiedLinkError> { libraryResource("freebsd-riscv64") }.message.orEmpty()
        assertTrue("freebsd-riscv64" in message && "-Dquorumlite.library=" in message, message)
    }

    @Test
    fun `a system property overrides the bundled library`() {
        val missing = dir.resolve("missing.so")
        val ended = jvm(OpenOnce::class.java.name, "$dir/n", options = listOf("-Dquorumlite.library=$missing")).run()
        assertEquals(1, ended.status, ended.output)
        assertTrue("native library $missing could not be loaded" in ended.output, ended.output)
    }

    @Test
    fun `an unusable temporary folder gives a helpful error`() {
        val folder = dir.resolve("file").createFile().resolve("folder")
        val ended = jvm(OpenOnce::class.java.name, "$dir/n", options = listOf("-Djna.tmpdir=$folder")).run()
        assertEquals(1, ended.status, ended.output)
        assertTrue("name another one with -Djna.tmpdir" in ended.output, ended.output)
    }

    /** JNA's library is built for glibc, and loads on musl though that has no `__strdup`. */
    @Test
    @EnabledOnOs(OS.LINUX)
    fun `JNA calls no function that musl lacks`() {
        val name = "libjnidispatch.so"
        val resource = Native::class.java.getResource("${Platform.RESOURCE_PREFIX}/$name")!!
        val library = resource.readText(Charsets.ISO_8859_1)
        assertTrue("__strdup" in library, "this tests nothing any more")
        dir.resolve(name).writeText(library.replace("__strdup", "__absent"), Charsets.ISO_8859_1)
        val options = listOf("-Djna.boot.library.path=$dir", "-Djna.nounpack=true")
        val ended = jvm(OpenOnce::class.java.name, "$dir/n", options = options).run()
        assertEquals(0, ended.status, ended.output)
    }
}

internal object OpenOnce {
    @JvmStatic fun main(args: Array<String>) = test { Quorumlite.open(args[0]).close() }
}
