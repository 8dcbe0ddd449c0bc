package io.quorumlite

import io.quorumlite.blocking.Connection
import io.quorumlite.blocking.Cursor
import java.nio.file.Path
import java.util.concurrent.CompletableFuture
import java.util.concurrent.CountDownLatch
import java.util.concurrent.TimeUnit
import org.junit.jupiter.api.Assertions.assertArrayEquals
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertFalse
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.assertThrows
import org.junit.jupiter.api.io.TempDir

internal class BlockingTest {
    private fun Cursor.all(): List<List<Any?>> = buildList { while (next()) add(List(columnCount) { this@all[it] }) }

    private fun Connection.one(sql: String): Any? = execute(sql).all().single().single()

    private fun Connection.script(sql: String) = sql.split(';').forEach { execute(it) }

    private fun code(call: () -> Unit): String = assertThrows<QuorumliteException>(call).code

    private fun <T> inThread(work: () -> T): CompletableFuture<T> = CompletableFuture.supplyAsync(work) { Thread(it).start() }

    private fun connected(body: (Connection) -> Unit) = Connection.open(":memory:").use {
        it.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT UNIQUE)")
        body(it)
    }

    @Test
    fun `statements report their counters and the transaction's state`() = connected { c ->
        val insert = "INSERT INTO t(v) VALUES (:v)"
        assertEquals(1, c.execute(insert, arrayOf("a")).rowsAffected)
        assertEquals(listOf(listOf(1L, 2L, 1L, ":a", 3L)), c.execute("SELECT :a, ?, :a, ':a', @b", arrayOf(1, 2, 3)).all())
        c.execute("BEGIN")
        assertEquals("SQLITE_CONSTRAINT_UNIQUE", code { c.execute(insert, arrayOf("a")) })
        assertTrue(c.inTransaction)
        code { c.execute("INSERT OR ROLLBACK INTO t(v) VALUES ('a')") }
        assertFalse(c.inTransaction)
    }

    @Test
    fun `a cursor names the setting that its statement changed`() = connected { c ->
        assertEquals("busy_timeout", c.execute("/* a */ pragma main.'Busy_Timeout'(5)").changedSetting)
        for (sql in listOf("PRAGMA busy_timeout", "PRAGMA user_version = 1", "SELECT 'PRAGMA query_only = 1'")) {
            assertEquals(null, c.execute(sql).changedSetting, sql)
        }
    }

    @Test
    fun `getters convert as SQLite does`() = connected { c ->
        val values = listOf(null, Long.MIN_VALUE, 2.75, 100.0, -0.0, 1e300, 0.1 + 0.2, 1e-3, " 12.5e1x", "é\u0000😀", "42".toByteArray())
        for (value in values) {
            val row = c.execute("SELECT ?1, CAST(?1 AS INT), CAST(?1 AS REAL), CAST(?1 AS TEXT), CAST(?1 AS BLOB)", arrayOf(value))
            assertThrows<IllegalStateException> { row[0] }
            assertTrue(row.next())
            assertEquals(listOf(row[1] ?: 0L, row[2] ?: 0.0, row[3]), listOf(row.getLong(0), row.getDouble(0), row.getString(0)))
            assertArrayEquals(row[4] as ByteArray?, row.getBytes(0))
        }
    }

    @Test
    fun `a cursor streams a result above the size limit and outlives its transaction`() = connected { c ->
        val sql = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT ?) SELECT x, zeroblob(30000) b FROM c"
        val large = c.execute(sql, arrayOf(2500))
        c.execute("BEGIN")
        val inTransaction = c.execute(sql, arrayOf(100))
        c.execute("COMMIT")
        for ((cursor, count) in listOf(large to 2500L, inTransaction to 100L)) {
            assertEquals((1..count).toList(), buildList { while (cursor.next()) add(cursor.getLong(0)) })
            assertEquals(listOf("x", "b"), cursor.columns)
        }
    }

    @Test
    fun `a description follows the schema of its transaction`() = connected { c ->
        fun columns() = c.describe("SELECT * FROM t").columns.map { it.name }
        c.execute("BEGIN")
        c.execute("SELECT * FROM t")
        Connection.open(c.node).use { it.execute("ALTER TABLE t ADD w") }
        assertEquals(listOf("id", "v"), columns())
        c.execute("ROLLBACK")
        assertEquals(listOf("id", "v", "w"), columns())
        c.script("BEGIN; ALTER TABLE t ADD x")
        assertEquals(listOf("id", "v", "w", "x"), columns())
        c.script("ROLLBACK; CREATE TEMP TABLE t(y)")
        assertEquals(listOf("y"), columns())
    }

    @Test
    fun `closing is safe during calls on other threads`() = connected { first ->
        repeat(30) { round ->
            val c = Connection.open(first.node)
            if (round % 2 == 0) c.execute("BEGIN IMMEDIATE")
            val started = CountDownLatch(2)
            val readers = listOf("SELECT * FROM t", if (round % 3 == 0) ENDLESS else "SELECT 1").map { sql ->
                inThread {
                    started.countDown()
                    code { while (true) c.execute(sql).all() }
                }
            }
            started.await()
            c.close()
            readers.forEach { assertTrue(it.get(30, TimeUnit.SECONDS) in setOf("CLOSED", "CANCELLED"), it.get()) }
        }
    }

    @Test
    fun `connections share a node that outlives them`(@TempDir dir: Path) = test {
        val url = "quorumlite:$dir/n?node_id=shared&timeout=30&transaction_mode=immediate"
        val term = Connection.open(url, mapOf("foreign_keys" to false)).use { c ->
            val status = c.node.use { it.status() }
            assertEquals("shared", status.nodeId)
            assertEquals(0L, c.one("PRAGMA foreign_keys"))
            c.execute("CREATE TABLE t(v)")
            status.term
        }
        Connection.open(url).use {
            assertEquals(term, it.node.status().term)
            assertTrue("quorumlite_writes_total{node=\"shared\"} 1" in it.node.metricsText())
        }
        // This closes the lingering node before the directory is deleted.
        Quorumlite.check("$dir/n")
        for (option in listOf("nonsense=1", "timeout=-1", "voters=99999999999")) {
            assertEquals("CONFIG_INVALID", code { Connection.open("quorumlite:$dir/n?$option") })
        }
    }

    @Test
    fun `a thread with a small stack can run deep statements`() = connected { c ->
        val sum = List(900) { "1" }.joinToString("+")
        val work = {
            c.script("BEGIN; " + "INSERT OR REPLACE INTO t(v) VALUES ($sum);".repeat(3) + "COMMIT")
            List(3) { c.one("SELECT v + $sum FROM t") }
        }
        assertEquals(List(3) { 1800L }, CompletableFuture.supplyAsync(work) { Thread(null, it, "small", 512L shl 10).start() }.get())
    }
}
