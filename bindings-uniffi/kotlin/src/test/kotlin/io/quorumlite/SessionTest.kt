package io.quorumlite

import java.io.ByteArrayOutputStream
import java.io.File
import java.io.IOException
import java.io.InputStream
import java.io.SequenceInputStream
import java.nio.file.Path
import kotlin.io.path.writeText
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.launch
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertFalse
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir

/** Sessions, scripts, backups and savepoints. */
internal class SessionTest {
    @TempDir lateinit var dir: Path

    private fun withTable(body: suspend (Node) -> Unit) = test {
        standalone(dir) { node ->
            node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
            body(node)
        }
    }

    private suspend fun count(node: Node): Long = node.query("SELECT count(*) FROM t")[0].long(0)

    @Test
    fun `a session accepts transaction statements`() = withTable { node ->
        val session = node.session()
        session.use {
            session.execute("BEGIN")
            val result = session.execute("INSERT INTO t(v) VALUES (?) RETURNING v", "a")
            assertEquals("a", result.rows[0].string("v"))
            assertTrue(session.inTransaction)
            assertEquals(1L, session.execute("SELECT count(*) FROM t").rows[0].long(0))
            assertEquals(0L, count(node))
            session.execute("COMMIT")
            assertFalse(session.inTransaction)
            val numbers = listOf(session.lastInsertRowid, session.changes, session.totalChanges)
            assertEquals(listOf(1L, 1L, 1L), numbers)
            assertEquals(1L, session.execute("SELECT last_insert_rowid()").rows[0].long(0))
            val e = thrown<QuorumliteException.Sql> { session.execute("ROLLBACK") }
            assertTrue("no transaction is active" in e.message.orEmpty(), e.message.orEmpty())
            session.execute("BEGIN")
            session.executeBatch(List(3) { Statement("INSERT INTO t(v) VALUES (:v)", mapOf("v" to it)) })
        }
        // The end of the block rolls back.
        assertEquals(1L, count(node))
        thrown<QuorumliteException.Closed> { session.execute("SELECT 1") }
        session.close()
    }

    @Test
    fun `a session sees what another one has written`() = withTable { node ->
        val index =
            node.session(timeout = 60.seconds, idleTimeout = 60.seconds, totalTimeout = 60.seconds).use {
                it.execute("INSERT INTO t(v) VALUES (1)")
                it.index
            }
        node.session(consistency = Consistency.NONE, after = index).use {
            assertEquals(1L, it.execute("SELECT v FROM t WHERE v = ?", listOf(1)).rows[0].long(0))
        }
        thrown<IllegalArgumentException> { node.session(after = -1) }
    }

    @Test
    fun `in immediate mode a plain BEGIN takes the write lock`() = withTable { node ->
        node.session(transactionMode = TransactionMode.IMMEDIATE).use { holder ->
            node.session().use { other ->
                other.execute("PRAGMA busy_timeout = 0")
                holder.execute("BEGIN")
                other.execute("BEGIN")
                val e = thrown<QuorumliteException.Busy> { other.execute("INSERT INTO t(v) VALUES (1)") }
                assertEquals("SQLITE_BUSY", e.code)
                holder.execute("COMMIT")
                other.execute("INSERT INTO t(v) VALUES (1)")
                other.execute("COMMIT")
            }
        }
        assertEquals(1L, count(node))
    }

    @Test
    fun `statements are described`() = withTable { node ->
        node.session().use { session ->
            val info = session.describe("SELECT id, v + ? FROM t WHERE v = :v; SELECT 'é'")
            val id = ColumnInfo("id", "INTEGER", "id", "t", "main")
            val sum = ColumnInfo("v + ?", null, null, null, null)
            assertEquals(StatementInfo(listOf(null, ":v"), listOf(id, sum), true, " SELECT 'é'"), info)
            assertFalse(session.describe("DELETE FROM t").readOnly)
        }
    }

    @Test
    fun `a script runs from text and from a file`() = withTable { node ->
        val script = "INSERT INTO t(v) VALUES ('a;b');\nINSERT INTO t(v) VALUES (2), (3);"
        val index = node.status().appliedIndex + 1
        assertEquals(ScriptSummary(2, 3, index, 1), node.executeScript(script))
        val path = dir.resolve("script.sql")
        path.writeText(script)
        assertEquals(3L, node.executeScriptFile(path.toString(), timeout = 30.seconds).rowsAffected)
        path.writeText("$script\nINSERT INTO nowhere VALUES (1);")
        val e = thrown<QuorumliteException.Sql> { node.executeScriptFile(path.toString()) }
        assertTrue("line 3: no such table: nowhere" in e.message.orEmpty(), e.message.orEmpty())
        assertEquals(6L, count(node))
        val none = dir.resolve("none.sql").toString()
        assertEquals("DISK_ERROR", thrown<QuorumliteException> { node.executeScriptFile(none) }.code)
    }

    @Test
    fun `point-in-time recovery`() = test {
        val (url, key) = dir.resolve("store").toString() to "a key that nobody guesses"
        val config = Config(":memory:", backups = Backups(url, key = key, continuous = 0.02.seconds))
        assertFalse(key in "$config")
        val node = Quorumlite.open(config)
        suspend fun backedUp() {
            while (node.status().let { it.backupIndex < it.appliedIndex }) kotlinx.coroutines.delay(10)
        }
        node.execute("CREATE TABLE t(v)")
        backedUp()
        node.execute("INSERT INTO t(v) VALUES ('a')")
        val (index, time) = node.status().appliedIndex to java.time.Instant.now()
        node.execute("DELETE FROM t")
        backedUp()
        node.shutdown()
        val latest = Restore(url, key = key)
        val goals = listOf(latest to 0L, latest.copy(toIndex = index) to 1L, latest.copy(toTime = time) to 1L)
        for ((restore, rows) in goals) {
            val again = Quorumlite.open(Config(":memory:", restore = restore))
            assertEquals(rows, count(again))
            again.shutdown()
        }
        val keyless = Config(":memory:", restore = Restore(url))
        assertEquals("CONFIG_INVALID", thrown<QuorumliteException.Config> { Quorumlite.open(keyless) }.code)
    }

    @Test
    fun `backups and dumps can be restored`() = withTable { node ->
        node.execute("INSERT INTO t(v) VALUES ('a')")
        val path = dir.resolve("copy.db").toString()
        val made = node.backup(path, vacuum = true)
        assertEquals(BackupSummary(node.status().appliedIndex, File(path).length(), emptyList()), made)
        val again = Quorumlite.open(Config(":memory:", importFile = path))
        assertEquals(1L, count(again))
        again.shutdown()
        assertEquals("CONFIG_EXISTS", thrown<QuorumliteException.Config> { node.backup(path) }.code)
        node.backup(path, BackupFormat.SQL, overwrite = true)
        node.execute("DROP TABLE t")
        node.executeScriptFile(path)
        assertEquals(1L, count(node))
        node.backup(path, overwrite = true, compress = true)
        assertEquals(0x1f, java.io.File(path).readBytes()[0].toInt())
        node.execute("DELETE FROM t")
        assertEquals(node.load(path).index, node.status().appliedIndex)
        assertEquals(1L, count(node))
    }

    @Test
    fun `an encrypted backup loads only with its key`() = withTable { node ->
        val key = "the key of this backup"
        val file = java.io.File.createTempFile("encrypted", null).apply { deleteOnExit() }
        node.execute("INSERT INTO t(v) VALUES (1)")
        node.backup(file.path, overwrite = true, key = key)
        node.execute("DELETE FROM t")
        assertEquals("CONFIG_LOAD", thrown<QuorumliteException.Config> { node.load(file.path) }.code)
        node.load(file.path, key)
        assertEquals(1L, count(node))
        node.execute("DELETE FROM t")
        file.inputStream().use { node.load(it, key) }
        assertEquals(1L, count(node))
    }

    @Test
    fun `backup and load through streams`() = withTable { node ->
        val index = node.execute("INSERT INTO t(v) VALUES (randomblob(1500000))").index
        val (out, updates) = ByteArrayOutputStream() to mutableListOf<BackupProgress>()
        val backup = CoroutineScope(Dispatchers.Default).async { node.backup(out, after = index + 2) { updates += it } }
        repeat(2) { node.execute("INSERT INTO t(v) VALUES (1)") }
        val made = backup.await()
        assertEquals(BackupSummary(index + 2, out.size().toLong(), emptyList()), made)
        assertEquals(BackupProgress("check", out.size().toLong(), out.size().toLong()), updates.last())

        node.execute("DELETE FROM t")
        val broken =
            object : InputStream() {
                override fun read(): Int = throw IOException("mine")
            }
        thrown<IOException> { node.load(SequenceInputStream(out.toByteArray().inputStream(), broken)) }
        assertEquals(0L, count(node))
        node.load(out.toByteArray().inputStream())
        assertEquals(3L, count(node))
        thrown<NoSuchElementException> { node.backup(out) { throw NoSuchElementException("mine") } }

        val waiting = CoroutineScope(Dispatchers.Unconfined).launch { node.backup(out, after = Long.MAX_VALUE) }
        waiting.cancelAndJoin()
    }

    @Test
    fun `a savepoint is released or rolled back`() = withTable { node ->
        node.transaction { tx ->
            assertEquals(1L, tx.savepoint { it.execute("INSERT INTO t(v) VALUES (1)").rowsAffected })
            thrown<NoSuchElementException> {
                tx.savepoint<Unit> {
                    tx.execute("INSERT INTO t(v) VALUES (2)")
                    tx.savepoint { tx.execute("INSERT INTO t(v) VALUES (3)") }
                    throw NoSuchElementException("mine")
                }
            }
            val begun = CompletableDeferred<Unit>()
            val job =
                CoroutineScope(Dispatchers.Default).launch {
                    tx.savepoint {
                        tx.execute("INSERT INTO t(v) VALUES (4)")
                        begun.complete(Unit)
                        awaitCancellation()
                    }
                }
            begun.await()
            job.cancelAndJoin()
            assertEquals(1L, tx.query("SELECT count(*) FROM t")[0].long(0))
        }
        assertEquals(listOf(listOf<Any?>(1L)), node.query("SELECT v FROM t").lists())
    }
}
