package io.quorumlite.sqldelight

import app.cash.sqldelight.Query
import app.cash.sqldelight.TransacterImpl
import app.cash.sqldelight.db.AfterVersion
import app.cash.sqldelight.db.QueryResult
import app.cash.sqldelight.db.SqlDriver
import app.cash.sqldelight.db.SqlSchema
import io.quorumlite.Config
import io.quorumlite.Quorumlite
import io.quorumlite.QuorumliteException
import io.quorumlite.Rights
import io.quorumlite.Role
import io.quorumlite.testing.TestCluster
import java.io.File
import java.util.concurrent.LinkedBlockingQueue
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.Timeout
import org.junit.jupiter.api.assertThrows
import org.junit.jupiter.api.io.TempDir

@Timeout(60)
class DriverTest {
    private fun onTwoNodes(body: (QuorumliteSqlDriver, QuorumliteSqlDriver) -> Unit) = runBlocking {
        TestCluster.start(2).use { cluster ->
            val index = cluster.leader()
            QuorumliteSqlDriver(cluster.nodes[index]).use { leader ->
                QuorumliteSqlDriver(cluster.nodes[1 - index]).use { follower -> body(leader, follower) }
            }
        }
    }

    private fun concurrently(drivers: List<QuorumliteSqlDriver>, work: QuorumliteSqlDriver.() -> Unit) =
        runBlocking(Dispatchers.IO) { drivers.forEach { launch { it.work() } } }

    @Test
    fun `listeners hear of their tables from another node`() = onTwoNodes { leader, follower ->
        follower.migrate(Schema(1))
        val heard = LinkedBlockingQueue<String>()
        val listeners = listOf("Counter", "Child", "custom").associateWith { key -> Query.Listener { heard.add(key) } }
        // The first commit that a node observes counts for all tables.
        follower.addListener("Counter", listener = listeners.getValue("Counter"))
        leader.sql("UPDATE Counter SET n = 4")
        assertEquals("Counter", heard.take())
        listeners.forEach { (key, listener) -> follower.addListener(key, listener = listener) }
        follower.notifyListeners("custom")
        assertEquals("custom", heard.poll())
        leader.sql("INSERT INTO Child VALUES (1)")
        assertEquals("Child", heard.take())
        follower.removeListener("Child", listener = listeners.getValue("Child"))
        leader.sql("DELETE FROM Child")
        leader.sql("UPDATE Counter SET n = 5")
        assertEquals("Counter", heard.take())
        assertNull(heard.poll())
    }

    @Test
    fun `a driver uses and observes its own database`() = runBlocking {
        Quorumlite.open(":memory:").use { node ->
            val ann = node.createDatabase("ann")
            QuorumliteSqlDriver(ann).use { driver ->
                driver.migrate(Schema(1))
                val heard = LinkedBlockingQueue<String>()
                driver.addListener("Counter", listener = Query.Listener { heard.add("Counter") })
                ann.execute("UPDATE Counter SET n = 4")
                heard.take()
                assertEquals(4, driver.long("SELECT n FROM Counter"))
            }
        }
    }

    @Test
    fun `a device writes offline, and signs out when its writes are sent`(@TempDir dir: File) = runBlocking {
        Quorumlite.open(Config("$dir/server", listen = "127.0.0.1:0", secret = "a secret for tests")).use { server ->
            QuorumliteSqlDriver(server).use { it.migrate(Schema(1)) }
            val token = server.issueToken("phone", Rights.WRITE)
            val join = listOfNotNull(server.status().address)
            val device = Quorumlite.open(Config("$dir/device", role = Role.LEARNER, join = join, token = token, offlineWrites = true))
            device.suspend()
            QuorumliteSqlDriver(device).use { driver ->
                driver.migrate(Schema(1))
                val heard = LinkedBlockingQueue<String>()
                driver.addListener("Counter", listener = Query.Listener { heard.add("Counter") })
                assertEquals(1L, driver.sql("UPDATE Counter SET n = 4").value)
                heard.take()
                driver.transaction { driver.sql("UPDATE Counter SET n = ${driver.long("SELECT n FROM Counter") + 1}") }
                assertEquals(5, driver.long("SELECT n FROM Counter"))
            }
            assertEquals(0, device.query("SELECT n FROM Counter", confirmed = true).single().long(0))
            assertThrows<QuorumliteException.Config> { device.signOut() }
            device.resume()
            device.outbox.flush()
            assertEquals(false, device.isClosed)
            device.signOut()
            assertEquals(true, device.isClosed)
            assertEquals(5, server.query("SELECT n FROM Counter").single().long(0))
        }
    }

    @Test
    fun `migrations and transactions of several nodes are serialized`() = onTwoNodes { leader, follower ->
        val drivers = listOf(leader, follower, leader, follower)
        for (version in listOf(1L, 2, 1)) concurrently(drivers) { migrate(Schema(version)) }
        concurrently(drivers) { repeat(5) { transaction { sql("UPDATE Counter SET n = ${long("SELECT n FROM Counter") + 1}") } } }
        assertEquals(120, follower.long("SELECT n FROM Counter"))
    }

    @Test
    fun `a setting reaches every connection, and a failed commit is rolled back`() {
        val driver = QuorumliteSqlDriver("quorumlite::memory:")
        driver.migrate(Schema(1))
        driver.sql("INSERT INTO Child VALUES (7)")
        // The query's connection is in use while the PRAGMA runs on another.
        driver.executeQuery(null, "SELECT 1", { driver.sql("/* for all */ PRAGMA main.[Foreign_Keys] = ON") }, 0)
        assertThrows<QuorumliteException.Constraint> { driver.transaction { driver.sql("INSERT INTO Child VALUES (8)") } }
        assertNull(driver.currentTransaction())
        assertEquals(1L, driver.sql("DELETE FROM Child").value)
        driver.close()
        assertThrows<QuorumliteException.Closed> { driver.sql("SELECT 1") }
    }
}

private fun SqlDriver.sql(text: String) = execute(null, text, 0)

private fun SqlDriver.long(query: String) = executeQuery(null, query, { QueryResult.Value(it.apply { next() }.getLong(0)!!) }, 0).value

private fun SqlDriver.transaction(body: () -> Unit) = object : TransacterImpl(this) {}.transaction(false) { body() }

private class Schema(override val version: Long) : SqlSchema<QueryResult.Value<Unit>> {
    override fun create(driver: SqlDriver): QueryResult.Value<Unit> {
        driver.sql("CREATE TABLE Counter(id INTEGER PRIMARY KEY, n)")
        driver.sql("CREATE TABLE Child(parent REFERENCES Counter DEFERRABLE INITIALLY DEFERRED)")
        driver.sql("INSERT INTO Counter VALUES (1, 0)")
        return QueryResult.Unit
    }

    override fun migrate(driver: SqlDriver, oldVersion: Long, newVersion: Long, vararg callbacks: AfterVersion): QueryResult.Value<Unit> {
        driver.sql("UPDATE Counter SET n = n + 100")
        return QueryResult.Unit
    }
}
