// The Kotlin API of live queries. The core tests their guarantees.

package io.quorumlite

import java.nio.file.Path
import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.take
import kotlinx.coroutines.launch
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir

class WatchTest {
    @Test
    fun `a slow collector gets the newest result, and each collector starts again`(@TempDir dir: Path) = test {
        standalone(dir) { node ->
            node.execute("CREATE TABLE t(v)")
            val results = node.watch("SELECT v FROM t WHERE v = :v", mapOf("v" to 7))
            val sizes = ArrayList<Int>()
            results.take(2).collect { rows ->
                sizes.add(rows.size)
                repeat(3) { node.execute("INSERT INTO t VALUES (7), (8)") }
            }
            assertEquals(listOf(0, 3), sizes)
            assertEquals(6, results.first().size)
        }
    }

    @Test
    fun `cancellation and closing the node end a collector`(@TempDir dir: Path) = test {
        standalone(dir) { node ->
            val results = node.watch("SELECT ?", 1)
            val started = CompletableDeferred<Unit>()
            val collector = launch { results.collect { started.complete(Unit) } }
            started.await()
            collector.cancelAndJoin()
            thrown<QuorumliteException.Closed> { results.collect { node.shutdown() } }
        }
    }
}
