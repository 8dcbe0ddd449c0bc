// Programs that change process-wide state as a host application might; see HostTest.

package io.quorumlite

import com.sun.jna.Library
import com.sun.jna.Native
import io.quorumlite.ffi.Cancellation
import io.quorumlite.ffi.openNodes
import java.io.File
import java.nio.file.Files
import java.nio.file.Path
import java.util.concurrent.CyclicBarrier
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.delay
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking

private const val RLIMIT_NPROC = 6

private const val SIGTERM = 15

internal object Host {
    private interface System : Library {
        fun close(descriptor: Int): Int

        fun setrlimit(resource: Int, softAndHard: LongArray): Int
    }

    private val system = Native.load("c", System::class.java)

    /** The /proc status fields of each thread in this process. */
    private fun threads(): List<Map<String, String>> =
        File("/proc/self/task").listFiles().orEmpty().mapNotNull { thread ->
            // It may have ended meanwhile.
            runCatching { thread.resolve("status").readLines() }
                .getOrNull()
                ?.associate { it.substringBefore(':') to it.substringAfter(':').trim() }
        }

    /** The native threads. The JVM starts "quorumlite-replies" and sets its signal mask. */
    private fun libraryThreads() =
        threads().filter { it.getValue("Name").startsWith("quorumlite") && it["Name"] != "quorumlite-repl" }

    @JvmStatic
    fun main(args: Array<String>) = runBlocking {
        val (how, dir) = args
        when (how) {
            "streams" -> withoutStreams(dir)
            "signals" -> signals(dir)
            "threads" -> withoutThreads(dir)
            else -> error(how)
        }
    }

    /** Prints while it writes. */
    private suspend fun withoutStreams(dir: String) {
        // Start the runtime first. (A JVM started without streams reuses their descriptors.)
        Quorumlite.open("$dir/first").shutdown()
        for (standard in 0..2) system.close(standard)
        val node = Quorumlite.open(Config("$dir/n", maxLogBytes = 4L shl 20))
        node.execute("CREATE TABLE t(a)")
        repeat(30) {
            // For the next segment of the log. Another thread may be reading a file under that number.
            for (standard in 1..2) if (isNullDevice(standard)) system.close(standard)
            node.execute("INSERT INTO t VALUES (?)", ByteArray(100_000) { 1 })
            println("a message that must not destroy the log")
            java.lang.System.err.println("a message that must not, either")
        }
        node.shutdown()
    }

    private fun isNullDevice(descriptor: Int) =
        runCatching { Files.isSameFile(Path.of("/dev/fd/$descriptor"), Path.of("/dev/null")) }.getOrDefault(false)

    /** Prints whether our threads exist, and those that do not block SIGTERM. */
    private suspend fun signals(dir: String) {
        val node = Quorumlite.open("$dir/n")
        node.execute("CREATE TABLE t(a)")
        node.contentHash()
        val open = libraryThreads().filter { it.getValue("SigBlk").toULong(16) shr (SIGTERM - 1) and 1uL == 0uL }
        println("${libraryThreads().size >= 6} ${open.map { it["Name"] }}")
        node.shutdown()
    }

    /** Raises the thread limit until a node opens, then uses one with no spare threads. */
    private suspend fun withoutThreads(dir: String) {
        // Start the threads of the JVM, coroutines, JNA and UniFFI first.
        loadLibrary()
        openNodes()
        Cancellation().destroy()
        val all = CyclicBarrier(16)
        runBlocking { repeat(16) { launch(Dispatchers.IO) { all.await() } } }
        val allow = { more: Int ->
            check(system.setrlimit(RLIMIT_NPROC, longArrayOf(threads().size + more.toLong(), 10_000)) == 0)
        }
        var refused = 0
        while (true) {
            allow(refused)
            try {
                Quorumlite.open("$dir/n").shutdown()
                break
            } catch (e: QuorumliteException) {
                check(e.code == "OUT_OF_RESOURCES") { "$refused: $e" }
            }
            refused++
        }
        allow(1_000)
        val node = Quorumlite.open("$dir/n")
        node.execute("CREATE TABLE t(a)")
        allow(0)
        node.execute("INSERT INTO t VALUES (1)")
        check(node.query("SELECT a FROM t", consistency = Consistency.LINEARIZABLE).size == 1)
        node.contentHash()
        node.shutdown()
        println("$refused refused")
    }
}
