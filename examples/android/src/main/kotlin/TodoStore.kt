package io.quorumlite.todo

import io.quorumlite.Config
import io.quorumlite.Node
import io.quorumlite.Quorumlite
import io.quorumlite.Role
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.channelFlow
import kotlinx.coroutines.flow.conflate
import kotlinx.coroutines.flow.map
import kotlinx.coroutines.launch

data class Todo(val id: String, val text: String, val done: Boolean)

/** [pending] counts the changes that the servers do not have yet. [rejected] has the reasons for failed ones. */
data class SyncState(val connected: Boolean, val pending: Int, val rejected: List<String>)

/** The data layer. Reads and writes use the local replica, so both work offline. */
class TodoStore private constructor(val node: Node) : AutoCloseable by node {
    /** The list, now and after each change on any device. */
    val todos: Flow<List<Todo>> =
        node.watch("SELECT id, text, done FROM todo ORDER BY rowid").map { rows ->
            rows.map { Todo(it.string("id"), it.string("text"), it.boolean("done")) }
        }

    val syncState: Flow<SyncState> =
        channelFlow {
            // Subscribe before the first reading, to miss no change.
            launch(start = CoroutineStart.UNDISPATCHED) { node.events().collect { send(Unit) } }
            send(Unit)
        }.conflate().map {
            val pending = node.outbox.pending().size
            SyncState(node.status().connected, pending, node.outbox.rejected().mapNotNull { it.error?.message })
        }

    suspend fun add(text: String) = node.execute("INSERT INTO todo(id, text) VALUES (uuid7(), ?)", text)

    suspend fun setDone(id: String, done: Boolean) = node.execute("UPDATE todo SET done = ? WHERE id = ?", done, id)

    suspend fun remove(id: String) = node.execute("DELETE FROM todo WHERE id = ?", id)

    suspend fun dismissRejected() = node.outbox.rejected().forEach { node.outbox.dismiss(it.id) }

    companion object {
        /** Only the first call needs the network. The token names the user's database, which the servers create. */
        suspend fun open(directory: String, servers: List<String>, token: String): TodoStore {
            val config = Config(directory, role = Role.LEARNER, join = servers, token = token, offlineWrites = true)
            val node = Quorumlite.open(config)
            return TodoStore(node)
        }
    }
}
