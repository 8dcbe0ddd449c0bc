package io.quorumlite.todo

import androidx.room3.Room
import io.quorumlite.Config
import io.quorumlite.Node
import io.quorumlite.Quorumlite
import io.quorumlite.Rights
import io.quorumlite.Role
import io.quorumlite.room.QuorumliteDriver
import kotlinx.coroutines.delay
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.runBlocking
import org.junit.After
import org.junit.Assert.assertEquals
import org.junit.Assert.assertTrue
import org.junit.Test

/** Uses no Android API, so it also runs on a desktop JVM. */
class TodoStoreTest {
    private val server = TodoServer()
    private val milk = Todo("milk", id = "a")
    private val tea = Todo("tea", id = "b")

    private fun withStore(test: suspend TodoStore.() -> Unit) = runBlocking {
        TodoStore.open(server.deviceDirectory, server.addresses, server.token).use { it.test() }
    }

    /** A second device, with a later version of the application. It starts offline. */
    private suspend fun withNextVersion(test: suspend (Node, NextDao) -> Unit) {
        val directory = "${server.deviceDirectory}-next"
        val token = server.node.issueToken("ann.tablet", Rights.WRITE, databases = listOf("users/ann"))
        val config = Config(directory, role = Role.LEARNER, join = server.addresses, token = token, offlineWrites = true)
        Quorumlite.open(config).use { tablet ->
            tablet.suspend()
            val driver = QuorumliteDriver(tablet, serverSchema = true)
            val room = Room.databaseBuilder<NextDatabase>("$directory.room").setDriver(driver).build()
            try {
                test(tablet, room.todos())
            } finally {
                room.close()
            }
        }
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

    @Test(timeout = 120_000)
    fun twoVersionsWriteOfflineAcrossANewColumn() {
        val bread = Todo("bread", id = "c")
        val jam = NextTodo("jam", id = "d", due = "Monday")
        val dueTea = NextTodo("tea", id = "b", due = "Friday")
        withStore {
            startWithMilkAndTea()
            node.suspend()
            todos.update(milk.copy(done = true))
            todos.insert(bread)
            withNextVersion { tablet, next ->
                val errors = listOf(runCatching { next.all() }, runCatching { next.insert(jam) })
                assertTrue("$errors", "no such column: due" in "${errors[0]}" && "no column named due" in "${errors[1]}")

                onServer("ALTER TABLE todo ADD due TEXT")
                tablet.resume()
                while (tablet.query("SELECT 1 FROM pragma_table_info('todo') WHERE name = 'due'").isEmpty()) delay(10)
                tablet.suspend()
                next.update(dueTea)
                next.insert(jam)
                assertEquals(listOf(2, 2), listOf(node, tablet).map { it.outbox.pending().size })
                tablet.resume()
                tablet.outbox.flush()
            }
            assertEquals(emptyList<Conflict>(), syncTo(milk.copy(done = true), tea, Todo("jam", id = "d"), bread))
        }
        // The old version also opens the new schema, and its updates keep the column that it does not know.
        withStore {
            node.suspend()
            rename(tea, "green tea")
            node.resume()
            node.outbox.flush()
        }
        val rows = runBlocking { server.node.database("users/ann").query("SELECT text || ' ' || due FROM todo WHERE due NOTNULL ORDER BY id") }
        assertEquals(listOf("green tea Friday", "jam Monday"), rows.map { it.string(0) })
    }
}
