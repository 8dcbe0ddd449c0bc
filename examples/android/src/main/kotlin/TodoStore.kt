package io.quorumlite.todo

import androidx.room3.Room
import io.quorumlite.Config
import io.quorumlite.Node
import io.quorumlite.OutboxWrite
import io.quorumlite.Quorumlite
import io.quorumlite.QuorumliteException
import io.quorumlite.Role
import io.quorumlite.Row
import io.quorumlite.room.QuorumliteDriver
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.channelFlow
import kotlinx.coroutines.flow.conflate
import kotlinx.coroutines.flow.map
import kotlinx.coroutines.launch

/** A rejected change: the item as the phone saw it, as its user wanted it, and as it is now. Null stands for no item. */
data class Conflict(val writeId: Long, val seen: Todo?, val wanted: Todo?, val found: Todo?)

/** [pending] counts the changes that the servers do not have yet. [conflicts] has the oldest first. */
data class SyncState(val connected: Boolean, val pending: Int, val conflicts: List<Conflict>)

/** The data layer. Reads and writes use the local replica, so both work offline. */
class TodoStore private constructor(val node: Node, private val room: TodoDatabase) : AutoCloseable {
    val todos = room.todos()

    val syncState: Flow<SyncState> =
        channelFlow {
            // Subscribe before the first reading, to miss no change.
            launch(start = CoroutineStart.UNDISPATCHED) { node.events().collect { send(Unit) } }
            todos.all().collect { send(Unit) }
        }.conflate().map {
            val pending = node.outbox.pending().size
            SyncState(node.status().connected, pending, node.outbox.rejected().map(::conflict))
        }

    /** Reads the item again, because somebody may have checked or removed it while the user was typing. */
    suspend fun rename(todo: Todo, text: String) {
        val current = todos.find(todo.id)
        if (current == null) todos.insert(todo.copy(text = text)) else todos.update(current.copy(text = text))
    }

    /** Writes the columns that the user changed. If somebody has removed the item, it brings it back. */
    suspend fun keepMine(conflict: Conflict) {
        try {
            node.outbox.applyAgain(conflict.writeId)
        } catch (gone: QuorumliteException.Conflict) {
            todos.insert(conflict.wanted ?: throw gone)
            node.outbox.dismiss(conflict.writeId)
        }
    }

    suspend fun keepTheirs(conflict: Conflict) = node.outbox.dismiss(conflict.writeId)

    override fun close() = node.use { room.close() }

    companion object {
        /** Only the first call needs the network. The token names the user's database, which the servers create. */
        suspend fun open(directory: String, servers: List<String>, token: String): TodoStore {
            val config = Config(directory, role = Role.LEARNER, join = servers, token = token, offlineWrites = true)
            val node = Quorumlite.open(config)
            val driver = QuorumliteDriver(node, serverSchema = true)
            val room = Room.databaseBuilder<TodoDatabase>("$directory.room").setDriver(driver).build()
            driver.onWrite(room.invalidationTracker::refreshAsync)
            return TodoStore(node, room)
        }
    }
}

/** Each write of [TodoDao] changes at most one row, and has all its columns. */
private fun conflict(write: OutboxWrite): Conflict {
    val row = write.rows.singleOrNull()
    return Conflict(write.id, row?.seen?.toTodo(), row?.wanted?.toTodo(), row?.found?.toTodo())
}

private fun Row.toTodo() = Todo(string("text"), boolean("done"), string("id"))
