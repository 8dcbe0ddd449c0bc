package io.quorumlite.todo

import kotlinx.coroutines.flow.first
import kotlinx.coroutines.runBlocking
import org.junit.After
import org.junit.Assert.assertEquals
import org.junit.Test

/** Uses no Android API, so it also runs on a desktop JVM. */
class TodoStoreTest {
    private val server = TodoServer()
    private val milk = Todo("milk", id = "a")
    private val tea = Todo("tea", id = "b")

    private fun withStore(test: suspend TodoStore.() -> Unit) = runBlocking {
        TodoStore.open(server.deviceDirectory, server.addresses, server.token).use { it.test() }
    }

    private suspend fun onServer(sql: String) = server.node.database("users/ann").execute(sql)

    private suspend fun TodoStore.startWithMilkAndTea() {
        onServer("INSERT INTO todo(id, text) VALUES ('a', 'milk'), ('b', 'tea')")
        todos.all().first { it == listOf(milk, tea) }
    }

    /** Sends the pending writes, checks that the phone and all three nodes have [list], and returns the conflicts. */
    private suspend fun TodoStore.syncTo(vararg list: Todo): List<Conflict> {
        node.resume()
        node.outbox.flush()
        for (member in server.cluster.nodes) {
            val rows = member.database("users/ann").query("SELECT * FROM todo ORDER BY rowid")
            assertEquals(list.toList(), rows.map { Todo(it.string("text"), it.boolean("done"), it.string("id")) })
        }
        todos.all().first { it == list.toList() }
        return syncState.first().conflicts
    }

    private fun Conflict.values() = listOf(seen, wanted, found)

    @After fun stop() = server.close()

    @Test(timeout = 120_000)
    fun offlineChangesSurviveARestart() {
        val bread = Todo("bread")
        withStore {
            assertEquals(listOf("users/ann"), node.databases())
            startWithMilkAndTea()
            repeat(3) { server.cluster.stop(it) }
            todos.insert(bread)
            todos.update(bread.copy(done = true))
            todos.delete(tea)
        }
        withStore {
            assertEquals(listOf(milk, bread.copy(done = true)), todos.all().first())
            assertEquals(SyncState(connected = false, pending = 3, conflicts = emptyList()), syncState.first())
            server.cluster.restart()
            syncState.first { it.pending == 0 }
            assertEquals(emptyList<Conflict>(), syncTo(milk, bread.copy(done = true)))
        }
    }

    @Test(timeout = 120_000)
    fun theUserChoosesInEachConflict() = withStore {
        startWithMilkAndTea()
        node.suspend()
        rename(milk, "oat milk")
        todos.delete(tea)
        onServer("UPDATE todo SET text = 'fresh ' || text, done = 1")

        val theirMilk = Todo("fresh milk", true, "a")
        val theirTea = Todo("fresh tea", true, "b")
        val (edit, removal) = syncTo(theirMilk, theirTea)
        assertEquals(listOf(milk, milk.copy(text = "oat milk"), theirMilk), edit.values())
        assertEquals(listOf(tea, null, theirTea), removal.values())

        keepMine(edit)
        keepTheirs(removal)
        // The user changed only the text, so the other's check mark stays.
        assertEquals(emptyList<Conflict>(), syncTo(theirMilk.copy(text = "oat milk"), theirTea))
    }

    @Test(timeout = 120_000)
    fun anEditOfARemovedItemCanBeKept() = withStore {
        startWithMilkAndTea()
        node.suspend()
        val greenTea = tea.copy(text = "green tea")
        rename(tea, "green tea")
        onServer("DELETE FROM todo WHERE id = 'b'")

        val conflict = syncTo(milk).single()
        assertEquals(listOf(tea, greenTea, null), conflict.values())
        keepMine(conflict)
        assertEquals(emptyList<Conflict>(), syncTo(milk, greenTea))
    }
}
