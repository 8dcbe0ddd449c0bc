package io.quorumlite

import io.quorumlite.blocking.Connection
import java.nio.file.Path
import kotlin.io.path.writeText
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertSame
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir

internal class DatabasesTest {
    @TempDir lateinit var dir: Path

    private val table = Migration(1, "t", "CREATE TABLE t(v)")

    @Test
    fun `databases are created and migrated from a folder`() = test {
        standalone(dir) { node ->
            dir.resolve("001_t.sql").writeText("CREATE TABLE t(v)")
            node.createDatabase("users/ann", dir.toString()).execute("INSERT INTO t VALUES (1)")
            node.createDatabase("users/bob")
            val done = mutableListOf<Int>()
            assertEquals(1, node.migrateDatabases("users/*", dir.toString()) { done += it.done })
            assertEquals(listOf(1, 2), done)
            assertEquals(listOf(1, 0), listOf("ann", "bob").map { node.database("users/$it").query("SELECT * FROM t").size })
        }
    }

    @Test
    fun `a database works until its node closes`() = test {
        standalone(dir) { node ->
            val ann = node.createDatabase("ann")
            assertSame(node, ann.node)
            assertSame(node, node.node)
            assertEquals(listOf("main", "ann"), listOf(node.name, ann.name))
            node.shutdown()
            thrown<QuorumliteException.Closed> { ann.query("SELECT 1") }
        }
    }

    @Test
    fun `a function that fails for one tenant does not stop the others`() = test {
        standalone(dir) { node ->
            val tenants = listOf("ann", "bob", "cy").map { node.createDatabase("users/$it", listOf(table)) }
            val mine = ArithmeticException("mine \ud800")
            val fill =
                Migration(2, "fill") { tx ->
                    tx.execute("INSERT INTO t VALUES (?)", tx.database)
                    if (tx.database == "users/bob") throw mine
                }
            val e = thrown<QuorumliteException.Config> { node.migrateDatabases("users/*", listOf(table, fill)) }
            assertTrue("users/bob" in e.message.orEmpty(), e.message)
            assertSame(mine, e.suppressed.single())
            assertEquals(listOf("users/ann", null, "users/cy"), tenants.map { it.queryValue<String>("SELECT v FROM t") })
        }
    }

    @Test
    fun `a blocking connection uses its database, and reports to the hook`() = test {
        standalone(dir) { node ->
            val ann = node.createDatabase("ann", listOf(table))
            val seen = mutableListOf<Pair<String, String>>()
            node.onStatement { seen += it.database to it.sql }
            Connection.open(ann).use { connection ->
                connection.execute("INSERT INTO t VALUES (7)").close()
                assertSame(node, connection.node)
            }
            assertEquals(listOf("ann" to "INSERT INTO t VALUES (7)"), seen)
            assertEquals(7L, ann.queryValue<Long>("SELECT v FROM t"))
        }
    }
}
