package io.quorumlite

import java.nio.file.Path
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.async
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withContext
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir

private const val ALL_NUMBERS = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT x FROM c"

internal class DirectTest {
    @Test
    fun `brief reads do not suspend, yet a loop of them shares its thread`(@TempDir dir: Path) = test {
        standalone(dir) { node ->
            val immediate = (1..1000).count {
                val read = async(start = CoroutineStart.UNDISPATCHED) { node.query("SELECT 1") }
                read.isCompleted.also { read.await() }
            }
            // In an unoptimized build, many reads are too slow to count as brief.
            assertTrue(immediate in 50..995, "$immediate")
            launch(start = CoroutineStart.UNDISPATCHED) { while (true) node.query("SELECT 1") }.cancelAndJoin()
        }
    }

    @Test
    fun `a loop of read-only transactions shares its thread`(@TempDir dir: Path) = test {
        standalone(dir) { node ->
            var count = 0
            val loop = launch(start = CoroutineStart.UNDISPATCHED) {
                while (++count < 1000) node.transaction<Unit>(readOnly = true) { }
            }
            assertTrue(count < 1000, "$count")
            loop.cancelAndJoin()
        }
    }

    @Test
    fun `a loop over a stream shares its thread`(@TempDir dir: Path) = test {
        standalone(dir) { node ->
            launch(start = CoroutineStart.UNDISPATCHED) { node.queryStream(ALL_NUMBERS).collect { } }.cancelAndJoin()
            assertEquals(1, node.query("SELECT 1").size)
        }
    }

    @Test
    fun `a query for one row stops there`(@TempDir dir: Path) = test {
        standalone(dir) { node ->
            assertEquals(1L, node.queryValue<Long>(ALL_NUMBERS))
            assertEquals(1L, node.transaction<Long?>(readOnly = true) { it.queryOne(ALL_NUMBERS)?.long(0) })
        }
    }

    @Test
    fun `an unconfined caller may block on another call`(@TempDir dir: Path) = test {
        standalone(dir) { node ->
            withContext(Dispatchers.Unconfined) {
                node.execute("CREATE TABLE t(v)")
                assertEquals(1, runBlocking { node.execute("INSERT INTO t VALUES (1)") }.rowsAffected)
            }
        }
    }
}
