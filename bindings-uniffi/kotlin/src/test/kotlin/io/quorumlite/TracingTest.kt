package io.quorumlite

import java.nio.file.Path
import kotlinx.coroutines.asContextElement
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.withContext
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir

internal class TracingTest {
    @TempDir lateinit var dir: Path

    @Test
    fun `a failing hook does not change the outcome`() = test {
        standalone(dir) { node ->
            var calls = 0
            node.onStatement {
                calls++
                throw AssertionError("this test's hook fails")
            }
            node.execute("CREATE TABLE t(a)")
            thrown<QuorumliteException.Sql> { node.query("SELEKT") }
            node.onStatement(null)
            assertEquals(0L, node.queryValue<Long>("SELECT count(*) FROM t"))
            assertEquals(2, calls)
        }
    }

    @Test
    fun `the hook runs in the context of the caller`() = test {
        standalone(dir) { node ->
            val request = ThreadLocal<String?>()
            val seen = mutableListOf<String>()
            node.onStatement { seen += "${request.get()}: ${it.sql}, ${it.error}" }
            withContext(request.asContextElement("mine")) {
                node.executeScript("CREATE TABLE t(a)")
                node.queryStream("VALUES (1), (2)").first()
                node.transaction { it.execute("DELETE FROM t") }
            }
            val statements = listOf("CREATE TABLE t(a)", "VALUES (1), (2)", "DELETE FROM t", "COMMIT")
            assertEquals(statements.map { "mine: $it, null" }, seen)
        }
    }
}
