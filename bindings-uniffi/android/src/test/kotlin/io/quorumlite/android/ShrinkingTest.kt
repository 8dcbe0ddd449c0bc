package io.quorumlite.android

import io.quorumlite.LogLevel
import io.quorumlite.Migration
import io.quorumlite.Quorumlite
import io.quorumlite.QuorumliteException
import io.quorumlite.blocking.Connection
import io.quorumlite.decode
import io.quorumlite.todo.TodoServer
import java.time.Instant
import java.util.concurrent.CountDownLatch
import kotlinx.coroutines.runBlocking
import kotlinx.serialization.Contextual
import kotlinx.serialization.Serializable
import org.junit.Assert.assertEquals
import org.junit.Assert.assertThrows
import org.junit.Test

@Serializable
private data class Purchase(val item: String, @Contextual val at: Instant)

/** Runs after R8, and covers what depends on the names of classes and methods. */
class ShrinkingTest {
    @Test
    fun blockingCallsReturnRowsAndErrors() = Connection.open("quorumlite::memory:").use { connection ->
        connection.execute("SELECT upper(?)", arrayOf("milk")).use { cursor ->
            cursor.next()
            assertEquals("MILK", cursor.getString(0))
        }
        assertEquals("Sql", assertThrows(QuorumliteException::class.java) { connection.execute("SELECT x") }.kind)
    }

    @Test
    fun rowsBecomeClasses() = runBlocking {
        Quorumlite.open(":memory:").use { node ->
            val rows = node.query("SELECT 'milk' AS item, ? AS at", Instant.EPOCH)
            assertEquals(listOf(Purchase("milk", Instant.EPOCH)), rows.decode<Purchase>())
        }
    }

    @Test(timeout = 60_000)
    fun nativeCodeCallsBack() {
        val logged = CountDownLatch(1)
        Quorumlite.startLogging(LogLevel.INFO) { logged.countDown() }
        TodoServer().use { server ->
            runBlocking { server.node.migrate(listOf(Migration(1, "logged", "CREATE TABLE t(a)"))) }
            logged.await()
        }
    }
}
