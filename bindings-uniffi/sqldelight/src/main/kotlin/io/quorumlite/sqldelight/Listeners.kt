package io.quorumlite.sqldelight

import app.cash.sqldelight.Query
import io.quorumlite.Database
import io.quorumlite.blocking.TableWatcher

/** The listeners of each query key. Generated code uses table names as keys. */
internal class Listeners(private val database: Database) {
    private val byKey = LinkedHashMap<String, MutableSet<Query.Listener>>()
    private var isClosed = false

    /** Exists while there are listeners. */
    @Volatile private var watcher: TableWatcher? = null

    @Synchronized
    fun add(keys: Array<out String>, listener: Query.Listener) {
        if (isClosed || keys.isEmpty()) return
        if (watcher == null) watcher = TableWatcher(database) { notify(emptyArray()) }
        for (key in keys) byKey.getOrPut(key, ::LinkedHashSet).add(listener)
    }

    @Synchronized
    fun remove(keys: Array<out String>, listener: Query.Listener) {
        for (key in keys) byKey[key]?.remove(listener)
        byKey.values.removeAll { it.isEmpty() }
        if (byKey.isEmpty()) stopWatching()
    }

    /** Notifies the listeners of [keys] and of all written tables, so the watcher does not report a local write again. */
    fun notify(keys: Array<out String>) {
        val written = watcher?.poll() ?: return
        val due = synchronized(this) { byKey.filterKeys { it in keys || written.test(it) }.values.flatten().distinct() }
        due.forEach(Query.Listener::queryResultsChanged)
    }

    @Synchronized
    fun close() {
        isClosed = true
        byKey.clear()
        stopWatching()
    }

    private fun stopWatching() {
        watcher?.close()
        watcher = null
    }
}
