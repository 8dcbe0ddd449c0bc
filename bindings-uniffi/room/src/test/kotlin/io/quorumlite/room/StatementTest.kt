package io.quorumlite.room

import androidx.sqlite.SQLiteDriver
import androidx.sqlite.SQLiteException
import androidx.sqlite.SQLiteStatement
import androidx.sqlite.driver.bundled.BundledSQLiteDriver
import androidx.sqlite.execSQL
import java.io.File
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertThrows
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir

class StatementTest {
    /** The outcomes of a fixed sequence of calls, including invalid ones. */
    private fun transcript(driver: SQLiteDriver): List<String> = buildList {
        fun record(label: String, call: () -> Any?) = add("$label: ${runCatching(call)}")
        val connection = driver.open(":memory:")
        val bindings =
            listOf<SQLiteStatement.() -> Unit>(
                {},
                { bindLong(1, Long.MIN_VALUE) },
                { bindDouble(1, -2.5) },
                { bindDouble(1, Double.NaN) },
                { bindText(1, "12.5 é😀") },
                { bindText(1, "") },
                { bindBoolean(1, true) },
                { bindNull(2) },
                { bindNull(0) },
                { clearBindings() },
                { byteArrayOf(49, 50).also { bindBlob(1, it) }.fill(0) },
            )
        val reads =
            listOf<SQLiteStatement.() -> Any?>(
                { getColumnType(0) },
                { getLong(0) },
                { getInt(0) },
                { getDouble(0) },
                { getBlob(0).toList() },
                // The bundled driver's text is undefined for NULL, and UTF-16 for a blob.
                { if (getColumnType(0) < 4) getText(0) else isNull(0) },
                { getLong(1) },
                { getColumnName(1) },
                { listOf(step(), step()) },
            )
        val select = connection.prepare("SELECT :value AS v; ignored")
        record("names", select::getColumnNames)
        record("no row") { select.getLong(0) }
        for ((b, bind) in bindings.withIndex()) {
            for ((r, read) in reads.withIndex()) record("$b/$r") { select.apply { reset() }.apply(bind).apply { step() }.read() }
        }
        record("bind while running") { select.bindNull(1) }
        select.close()
        record("closed", select::step)
        val script =
            """CREATE TABLE t(id INTEGER PRIMARY KEY, a UNIQUE NOT NULL); SELECT nope; SELEC; SELECT "text"; PRAGMA foreign_keys;
               BEGIN IMMEDIATE TRANSACTION; INSERT INTO t VALUES (5, 1) RETURNING id; INSERT INTO t VALUES (5, 2);
               INSERT INTO t VALUES (6, 1); INSERT INTO t VALUES (6, NULL); SELECT last_insert_rowid(); SELECT changes();
               BEGIN; INSERT OR ROLLBACK INTO t VALUES (5, 2); SELECT count(*) FROM t; END;
               CREATE TEMP TABLE staged AS SELECT 7 AS a; INSERT INTO t(a) SELECT a FROM staged RETURNING a"""
        for (sql in script.split(";").map(String::trim)) {
            record(sql) { connection.prepare(sql).use { if (it.step()) it.getText(0) else it.getColumnCount() } }
            record("in a transaction after $sql", connection::inTransaction)
        }
        repeat(2) { connection.close() }
        record("closed") { connection.prepare("SELECT 1") }
    }

    @Test
    fun `calls have the outcomes of the bundled driver`() {
        val pairs = transcript(BundledSQLiteDriver()).zip(transcript(QuorumliteDriver()))
        assertEquals("", pairs.filter { it.first != it.second }.joinToString("\n"))
    }

    @Test
    fun `an existing file is imported once`(@TempDir dir: File) {
        val name = File(dir, "a b+c&d.db").path
        BundledSQLiteDriver().open(name).use { it.execSQL("CREATE TABLE t AS SELECT 1 AS a") }
        for (expected in 2..3) {
            QuorumliteDriver().open(name).use { connection ->
                connection.prepare("UPDATE t SET a = a + 1 RETURNING a").use {
                    it.step()
                    assertEquals(expected, it.getInt(0))
                }
            }
        }
    }

    @Test
    fun `rows are never read with outdated column names`() {
        QuorumliteDriver().open(":memory:").use { connection ->
            connection.execSQL("CREATE TABLE t AS SELECT 1 AS a, 2 AS b")
            val select = connection.prepare("SELECT * FROM t")
            assertEquals(listOf("a", "b"), select.getColumnNames())
            connection.execSQL("ALTER TABLE t DROP COLUMN a")
            assertThrows(SQLiteException::class.java) { select.step() }
            select.reset()
            assertEquals(listOf("b"), select.getColumnNames())
        }
    }
}
