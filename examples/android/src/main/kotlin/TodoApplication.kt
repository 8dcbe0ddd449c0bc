package io.quorumlite.todo

import android.app.Application
import io.quorumlite.android.NodeLifecycle
import kotlinx.coroutines.sync.Mutex
import kotlinx.coroutines.sync.withLock

/** Owns the node, which outlives activities. */
class TodoApplication : Application() {
    private val opening = Mutex()
    private var store: TodoStore? = null
    private val account by lazy { getSharedPreferences("account", MODE_PRIVATE) }

    val servers get() = account.getString("servers", null) ?: "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103"
    val token get() = account.getString("token", null)

    /** Opens the store once, and remembers the account if that works. */
    suspend fun store(servers: String, token: String): TodoStore = opening.withLock {
        // A restored backup would give two devices the same outbox.
        store ?: TodoStore.open("$noBackupFilesDir/todo", servers.split(",").map(String::trim), token).also {
            store = it
            NodeLifecycle(this, it.node)
            account.edit().putString("servers", servers).putString("token", token).apply()
        }
    }
}
