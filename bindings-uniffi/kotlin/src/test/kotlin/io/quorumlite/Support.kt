// Shared by the tests: directories, ports, clusters, other processes.

package io.quorumlite

import io.quorumlite.testing.TestCluster
import java.io.File
import java.io.IOException
import java.net.InetAddress
import java.net.ServerSocket
import java.nio.file.Path
import java.util.concurrent.TimeUnit
import java.util.concurrent.atomic.AtomicInteger
import kotlin.io.path.createTempFile
import kotlin.io.path.deleteIfExists
import kotlin.io.path.readText
import kotlin.time.Duration.Companion.hours
import kotlin.time.Duration.Companion.minutes
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withTimeout
import org.junit.jupiter.api.Assertions.assertNotNull
import org.junit.jupiter.api.Assertions.fail
import org.junit.jupiter.api.Assumptions.assumeTrue

/** The folder of the repository. */
internal val REPOSITORY: Path by lazy {
    Path.of(System.getProperty("quorumlite.repository")).normalize()
}

internal const val ENDLESS =
    "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT count(*) FROM c"

/** The timeout of a call that must end in another way. A test that waits for it fails as hung. */
internal val HOUR = 1.hours

/** Runs a suspending test with a generous timeout. */
internal fun test(body: suspend CoroutineScope.() -> Unit) {
    runBlocking { withTimeout(5.minutes) { body() } }
}

/** Skips the test if this machine lacks [what]. `make test` lists such skips, and fails in CI. */
internal fun skipUnless(isAvailable: Boolean, what: String) {
    val log: String? = System.getenv("QUORUMLITE_SKIP_LOG")
    if (!isAvailable && log != null) {
        File(log).appendText("NOT TESTED: the Kotlin tests that need $what\n")
    }
    assumeTrue(isAvailable, "needs $what")
}

/** A standalone node for [body]. */
internal suspend fun standalone(dir: Path, body: suspend (Node) -> Unit) = standaloneAt(dir.resolve("n"), body)

internal suspend fun standaloneAt(dir: Path, body: suspend (Node) -> Unit) {
    val node = Quorumlite.open(Config(dir).copy(timeout = 30.seconds))
    try {
        body(node)
    } finally {
        node.shutdown()
    }
}

private val candidate = AtomicInteger((ProcessHandle.current().pid() * 61 % 20_000).toInt())

/** Unused loopback addresses, below the ephemeral ports that outgoing connections take. */
internal fun freeAddresses(count: Int): List<String> =
    generateSequence { 30_000 + candidate.getAndIncrement() % 1_000 }
        .filter { port ->
            try {
                ServerSocket(port, 1, InetAddress.getLoopbackAddress()).close()
                true
            } catch (e: IOException) {
                false
            }
        }
        .take(count)
        .map { "127.0.0.1:$it" }
        .toList()

/** Three nodes with a generous timeout. */
internal suspend fun startCluster(): TestCluster = TestCluster.start { it.copy(timeout = 30.seconds) }

/** The configuration of a member; the one whose address is [first] starts the cluster. */
internal fun member(dir: Path, id: String, listen: String, first: String): Config =
    Config(
        dir.resolve(id).toString(),
        nodeId = id,
        listen = listen,
        join = if (listen == first) emptyList() else listOf(first),
        secret = "a secret for tests",
        timeout = 30.seconds,
    )

/** The content of the rows. */
internal fun Rows.lists(): List<List<Any?>> = map(Row::toList)

/** Returns the exception that [body] throws. */
internal suspend inline fun <reified T : Throwable> thrown(body: suspend () -> Unit): T {
    val caught =
        try {
            body()
            null
        } catch (e: Throwable) {
            e
        }
    assertNotNull(caught, "nothing was thrown")
    return caught as? T ?: fail("${T::class.simpleName} was expected, not $caught", caught)
}

/** The exit status and output of a process. */
internal data class ProcessResult(val status: Int, val output: String)

/** Starts a JVM with the tests' own class path. */
internal fun jvm(main: String, vararg args: String, options: List<String> = emptyList()): ProcessBuilder {
    val java = Path.of(System.getProperty("java.home"), "bin", "java").toString()
    val path = System.getProperty("java.class.path")
    return ProcessBuilder(listOf(java, "--enable-native-access=ALL-UNNAMED", "-Xmx256m") + options + listOf("-cp", path, main) + args)
}

/** Runs a process to its end. */
internal fun ProcessBuilder.run(minutes: Long = 2): ProcessResult {
    val output = createTempFile("quorumlite-output")
    try {
        redirectErrorStream(true)
        redirectOutput(output.toFile())
        val process = start()
        if (!process.waitFor(minutes, TimeUnit.MINUTES)) {
            process.destroyForcibly().waitFor()
            fail<Unit>("the process did not end: ${output.readText()}")
        }
        return ProcessResult(process.exitValue(), output.readText())
    } finally {
        output.deleteIfExists()
    }
}
