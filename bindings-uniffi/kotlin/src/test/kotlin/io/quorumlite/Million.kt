// Streams a million 300-byte rows and prints their count, their sum and the peak memory growth in
// KiB. StreamTest runs this program with a small heap.

package io.quorumlite

import java.nio.file.Path
import kotlin.io.path.readText
import kotlin.io.path.writeText
import kotlinx.coroutines.flow.collect
import kotlinx.coroutines.runBlocking

private fun kib(name: String): Long {
    val status = Path.of("/proc/self/status").readText()
    return Regex("$name:\\s+(\\d+)").find(status)!!.groupValues[1].toLong()
}

internal fun main(args: Array<String>) = runBlocking {
    val node = Quorumlite.open(args[0])
    val sql =
        "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT ?) " +
            "SELECT x, zeroblob(300) FROM c"
    var (rows, sum) = 0L to 0L
    // Warm up: JIT compilation and one-time allocations.
    node.queryStream(sql, 100_000).collect { sum += it.long(0) }
    sum = 0
    Path.of("/proc/self/clear_refs").writeText("5") // Resets the peak.
    val before = kib("VmRSS")
    node.queryStream(sql, 1_000_000).collect {
        rows++
        sum += it.long(0)
    }
    val grown = kib("VmHWM") - before
    node.shutdown()
    println("$rows $sum $grown")
}
