// The Kotlin API of locks and migrations. The core tests their guarantees.

package io.quorumlite

import java.nio.file.Path
import kotlin.io.path.writeText
import kotlin.time.Duration.Companion.hours
import kotlin.time.Duration.Companion.milliseconds
import kotlinx.coroutines.flow.produceIn
import kotlinx.coroutines.withTimeoutOrNull
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertFalse
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir

class LockTest {
    @Test
    fun `a lock is held for its block, and guards writes`(@TempDir dir: Path) = test {
        standalone(dir) { node ->
            val holders = node.watchLock("job").produceIn(this)
            assertNull(holders.receive())
            val lock =
                node.withLock("job", ttl = 1.hours) { lock ->
                    assertEquals(lock.token, holders.receive()?.token)
                    assertTrue(lock.isHeld)
                    assertNull(node.tryLock("job"))
                    node.executeBatch(listOf(Statement(lock.guard), Statement("CREATE TABLE t(v)")))
                    lock
                }
            lock.awaitLost()
            assertFalse(lock.isHeld)
            assertNull(holders.receive())
            val fenced = runCatching { node.execute(lock.guard) }.exceptionOrNull()
            assertEquals("LOCK_LOST", (fenced as QuorumliteException.Conflict).code)
            node.withLock("job", ttl = 1.hours) {
                assertNull(withTimeoutOrNull(20.milliseconds) { node.lock("job", ttl = 1.hours) })
            }
            assertTrue(node.withLock("job") { it.token } > lock.token)
            // The test hangs unless the flow completes when the node closes.
        }
    }

    @Test
    fun `migrations from SQL, callbacks and files`(@TempDir dir: Path) = test {
        standalone(dir) { node ->
            val both =
                listOf(
                    Migration(1, "t", "CREATE TABLE t(v)"),
                    Migration(2, "fill") { it.execute("INSERT INTO t VALUES (1)") },
                )
            assertEquals(listOf(1L, 2L), node.migrate(both, dryRun = true).pending)
            assertEquals(listOf(1L, 2L), node.migrate(both).applied)
            val fails =
                Migration(3, "fails") {
                    it.execute("DROP TABLE t")
                    throw ArithmeticException()
                }
            assertTrue(runCatching { node.migrate(both + fails) }.exceptionOrNull() is ArithmeticException)
            assertEquals(1, node.query("SELECT * FROM t").size)
            assertNull(node.lockHolder("quorumlite_migrations"))
            dir.resolve("001_t.sql").writeText("CREATE TABLE t(v)\n")
            assertEquals(listOf(2L), node.migrate(dir.toString()).newer)
        }
    }
}
