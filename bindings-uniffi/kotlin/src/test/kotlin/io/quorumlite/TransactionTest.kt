package io.quorumlite

import java.nio.file.Path
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.delay
import kotlinx.coroutines.flow.toList
import kotlinx.coroutines.launch
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Assertions.assertSame
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir

internal class TransactionTest {
    @TempDir lateinit var dir: Path

    private suspend fun createCounter(node: Node) {
        node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
        node.execute("INSERT INTO t VALUES (1, 0)")
    }

    private suspend fun value(node: Node): Long = node.query("SELECT v FROM t WHERE id = 1")[0].long(0)

    private suspend fun add(tx: Transaction): Long {
        val n = tx.query("SELECT v FROM t WHERE id = ?", 1)[0].long(0)
        tx.execute("UPDATE t SET v = :v WHERE id = 1", mapOf("v" to n + 1))
        return n
    }

    @Test
    fun `a read-only transaction streams its snapshot`() = test {
        standalone(dir) { node ->
            createCounter(node)
            val seen =
                node.transaction(readOnly = true) { tx ->
                    tx.query("SELECT v FROM t")
                    node.execute("UPDATE t SET v = 1")
                    tx.queryStream("SELECT v FROM t WHERE id = ?", 1).toList()
                }
            assertEquals(listOf(0L), seen.map { it.long(0) })
        }
    }

    @Test
    fun `rows have declared types`() = test {
        standalone(dir) { node ->
            createCounter(node)
            assertEquals(listOf("INTEGER", null), node.query("SELECT id, id + 1 FROM t").declaredTypes)
            assertEquals(listOf(null, "INTEGER"), node.execute("DELETE FROM t RETURNING v, id").rows.declaredTypes)
        }
    }

    @Test
    fun `uncommitted writes are isolated`() = test {
        standalone(dir) { node ->
            createCounter(node)
            var kept: Transaction? = null
            val given =
                node.transaction { tx ->
                    kept = tx
                    assertNull(tx.index)
                    val result = tx.execute("INSERT INTO t(v) VALUES (?) RETURNING v", listOf("a"))
                    assertEquals(listOf(1L, 2L), listOf(result.rowsAffected, result.lastInsertRowid))
                    assertEquals("a", result.rows[0].string("v"))
                    val batch = listOf(Statement("INSERT INTO t(v) VALUES (1)"), Statement("SELECT ?", 2))
                    assertEquals(2, tx.executeBatch(batch).size)
                    assertEquals(1L, node.query("SELECT count(*) FROM t")[0].long(0))
                    tx.query("SELECT count(*) FROM t")[0].long(0)
                }
            assertEquals(3L, given)
            assertEquals(node.status().appliedIndex, kept?.index)
            assertEquals(3, node.query("SELECT * FROM t").size)
            val late = thrown<QuorumliteException.Config> { kept!!.query("SELECT 1") }
            assertEquals("CONFIG_TRANSACTION_OVER", late.code)
        }
    }

    @Test
    fun `concurrent increments are not lost`() = test {
        startCluster().use { cluster ->
            val all = cluster.nodes
            createCounter(all[0])
            val seen =
                List(8) { i ->
                        async(Dispatchers.Default) {
                            List(5) { all[i % 3].transaction(retries = 100, mode = TransactionMode.OPTIMISTIC) { tx -> add(tx) } }
                        }
                    }
                    .awaitAll()
                    .flatten()
            assertEquals(List(40) { it.toLong() }, seen.sorted())
        }
    }

    @Test
    fun `conflicts are retried up to the limit`() = test {
        standalone(dir) { node ->
            createCounter(node)
            var runs = 0
            suspend fun withConflict(tx: Transaction): Long {
                val n = add(tx)
                if (runs++ == 0) node.execute("UPDATE t SET v = 10 WHERE id = 1")
                return n
            }
            val optimistic = TransactionMode.OPTIMISTIC
            assertEquals(10L, node.transaction(mode = optimistic) { withConflict(it) })
            assertEquals(2 to 11L, runs to value(node))
            runs = 0
            val e = thrown<QuorumliteException.Conflict> { node.transaction(retries = 0, mode = optimistic) { withConflict(it) } }
            assertEquals("CONFLICT" to true, e.code to e.retryable)
            assertEquals(1 to 10L, runs to value(node))
        }
    }

    @Test
    fun `a transaction writes many rows, and reads one row or value`() = test {
        standalone(dir) { node ->
            createCounter(node)
            node.transaction { tx ->
                assertEquals("main", tx.database)
                val rows = listOf(mapOf("v" to 5), mapOf("v" to 6))
                assertEquals(2L, tx.executeMany("INSERT INTO t(v) VALUES (:v)", rows).rowsAffected)
                assertEquals(2L, tx.queryOne("SELECT * FROM t WHERE v >= ? ORDER BY v", 5)?.long("id"))
                assertNull(tx.queryOne("SELECT * FROM t WHERE v = :v", mapOf("v" to 7)))
                assertEquals(11, tx.queryValue<Int>("SELECT sum(v) FROM t WHERE v > ?", 0))
                val e = thrown<IllegalArgumentException> { tx.executeMany("SELECT ?", listOf(listOf(1), 2)) }
                assertEquals("executeMany takes a List or a Map for each row; row 2 is neither", e.message)
            }
        }
    }

    @Test
    fun `no write waits for an enclosing transaction or migration`() = test {
        standalone(dir) { node ->
            createCounter(node)
            val other = node.createDatabase("other")
            val sql = "DELETE FROM t"
            val writes =
                listOf<suspend () -> Unit>(
                    { node.execute(sql) },
                    { node.database("main").executeBatch(listOf(Statement(sql))) },
                    { node.executeMany(sql, listOf(emptyList<Any>())) },
                    { node.executeScript(sql) },
                    { node.executeScriptFile("script.sql") },
                    { node.load("backup.db") },
                    { node.load(byteArrayOf().inputStream()) },
                    { node.migrate(emptyList()) },
                    { node.transaction { it.execute(sql) } },
                    { other.transaction { node.execute(sql) } },
                )
            suspend fun tryAll(tx: Transaction) {
                add(tx)
                for (write in writes) assertEquals("CONFIG_DEADLOCK", thrown<QuorumliteException>(write).code)
                node.transaction(readOnly = true) { it.query("SELECT 1") }
            }
            node.transaction { tryAll(it) }
            node.migrate(listOf(Migration(1, "tries") { tryAll(it) }))
            assertEquals(2L, value(node))
        }
    }

    @Test
    fun `an exception rolls back and is rethrown`() = test {
        standalone(dir) { node ->
            createCounter(node)
            val mine = NoSuchElementException("mine")
            val e =
                thrown<NoSuchElementException> {
                    node.transaction<Unit> { tx ->
                        add(tx)
                        throw mine
                    }
                }
            assertSame(mine, e)
            assertEquals(0L, value(node))
        }
    }

    @Test
    fun `a cancelled coroutine rolls back`() = test {
        standalone(dir) { node ->
            createCounter(node)
            // More transactions than permits: each must release its permit when cancelled.
            repeat(257) { i ->
                val begun = CompletableDeferred<Unit>()
                val job =
                    launch(Dispatchers.Default) {
                        node.transaction(timeout = 30.seconds, idleTimeout = 60.seconds) { tx ->
                            add(tx)
                            begun.complete(Unit)
                            if (i % 2 == 0) tx.query(ENDLESS) else awaitCancellation()
                        }
                    }
                begun.await()
                job.cancelAndJoin()
            }
            assertEquals(0L, value(node))
        }
    }

    @Test
    fun `transaction options`() = test {
        standalone(dir) { node ->
            createCounter(node)
            node.transaction(readOnly = true, consistency = Consistency.LINEARIZABLE, timeout = 60.seconds) {
                assertEquals(0L, it.query("SELECT v FROM t")[0].long(0))
                node.execute("UPDATE t SET v = 1")
                assertEquals(0L, it.query("SELECT v FROM t")[0].long(0))
                thrown<QuorumliteException.Forbidden> { it.execute("UPDATE t SET v = 2") }
            }
            val immediate = TransactionMode.IMMEDIATE
            val bounds = 60.seconds
            assertEquals(1L, node.transaction(mode = immediate, totalTimeout = bounds) { add(it) })
            thrown<QuorumliteException.Busy> {
                node.transaction(mode = TransactionMode.OPTIMISTIC, idleTimeout = 50.milliseconds) { tx ->
                    // Repeated, because the idle timer may fire late.
                    repeat(30) {
                        add(tx)
                        delay(1.seconds)
                    }
                }
            }
            thrown<IllegalArgumentException> { node.transaction(retries = -1) { add(it) } }
        }
    }
}
