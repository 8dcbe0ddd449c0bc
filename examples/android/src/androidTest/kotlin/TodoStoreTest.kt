package io.quorumlite.todo

import kotlinx.coroutines.flow.first
import kotlinx.coroutines.runBlocking
import org.junit.After
import org.junit.Assert.assertEquals
import org.junit.Assert.assertTrue
import org.junit.Test

/** Uses no Android API, so it also runs on a desktop JVM. */
class TodoStoreTest {
    private val server = TodoServer()

    private fun withStore(test: suspend TodoStore.() -> Unit) = runBlocking {
        TodoStore.open(server.deviceDirectory, listOf(server.address), server.token).use { it.test() }
    }

    @After fun stop() = server.close()

    @Test(timeout = 120_000)
    fun changesTravelBothWays() = withStore {
        assertEquals(listOf("users/ann"), node.databases())
        val ann = server.node.database("users/ann")
        ann.execute("INSERT INTO todo(text) VALUES ('milk'), ('tea')")
        todos.first { it.size == 2 }
        setDone(1, true)
        remove(2)
        assertEquals(listOf(Todo(1, "milk", true)), todos.first { it.size == 1 })
        assertEquals(listOf(1L, "milk", 1L), ann.query("SELECT * FROM todo").single().toList())
    }

    @Test(timeout = 120_000)
    fun offlineChangesSurviveARestartAndRejectionsAreReported() {
        withStore {
            add("milk")
            syncState.first { it.pending == 0 }
            server.node.close()
            add("milk")
            add("tea")
        }
        withStore {
            assertEquals(listOf("milk"), todos.first().map { it.text })
            assertEquals(SyncState(connected = false, pending = 2, rejected = emptyList()), syncState.first())
            server.node = server.start()
            assertTrue("UNIQUE" in syncState.first { it.pending == 0 }.rejected.single())
            assertEquals(listOf("milk", "tea"), todos.first().map { it.text })
            dismissRejected()
            assertEquals(emptyList<String>(), syncState.first().rejected)
        }
    }
}
