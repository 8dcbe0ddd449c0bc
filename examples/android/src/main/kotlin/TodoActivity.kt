package io.quorumlite.todo

import android.app.Activity
import android.app.AlertDialog
import android.os.Bundle
import android.view.View
import android.widget.ArrayAdapter
import android.widget.Button
import android.widget.EditText
import android.widget.LinearLayout
import android.widget.ListView
import android.widget.TextView
import android.widget.Toast
import androidx.sqlite.SQLiteException
import io.quorumlite.QuorumliteException
import kotlinx.coroutines.MainScope
import kotlinx.coroutines.cancel
import kotlinx.coroutines.flow.distinctUntilChanged
import kotlinx.coroutines.launch

/** Asks for a token once, then shows the list. Tap an item to check it, and hold it to edit or remove it. */
class TodoActivity : Activity() {
    private val scope = MainScope()
    private val app get() = application as TodoApplication

    override fun onCreate(savedInstanceState: Bundle?) {
        super.onCreate(savedInstanceState)
        app.token?.let { signIn(app.servers, it) } ?: showSignIn(app.servers)
    }

    override fun onDestroy() {
        scope.cancel()
        super.onDestroy()
    }

    private fun signIn(servers: String, token: String) =
        attempt(onFailure = { showSignIn(servers) }) { showList(app.store(servers, token)) }

    private fun showSignIn(addresses: String) {
        val servers = field("Servers").apply { setText(addresses) }
        val token = field("Device token")
        show(servers, token, button("Connect") { signIn("${servers.text}", "${token.text.trim()}") })
    }

    private fun showList(store: TodoStore) {
        val status = TextView(this)
        val choice = column()
        val input = field("New item")
        val add = button("Add") {
            val text = "${input.text.trim()}"
            input.text.clear()
            if (text.isNotEmpty()) attempt { store.todos.insert(Todo(text)) }
        }
        val labels = ArrayAdapter<String>(this, android.R.layout.simple_list_item_1)
        val list = ListView(this).apply { adapter = labels }
        show(status, choice, input, add, list)

        attempt {
            store.todos.all().collect { todos ->
                labels.clear()
                labels.addAll(todos.map(::label))
                list.setOnItemClickListener { _, _, i, _ ->
                    attempt { store.todos.update(todos[i].copy(done = !todos[i].done)) }
                }
                list.setOnItemLongClickListener { _, _, i, _ ->
                    edit(store, todos[i])
                    true
                }
            }
        }
        attempt {
            store.syncState.distinctUntilChanged().collect { state ->
                status.text = "${if (state.connected) "Online" else "Offline"}, ${state.pending} pending"
                choice.removeAllViews()
                state.conflicts.firstOrNull()?.let { choice.addView(conflictView(store, it)) }
            }
        }
    }

    private fun conflictView(store: TodoStore, conflict: Conflict): View {
        val values = TextView(this)
        values.text = "Your change was not saved.\n" +
            "You saw: ${label(conflict.seen)}\nYou wanted: ${label(conflict.wanted)}\nIt is now: ${label(conflict.found)}"
        val mine = button("Keep mine") { attempt { store.keepMine(conflict) } }
        val theirs = button("Keep theirs") { attempt { store.keepTheirs(conflict) } }
        return column(values, mine, theirs)
    }

    private fun edit(store: TodoStore, todo: Todo) {
        val input = field("Item").apply { setText(todo.text) }
        AlertDialog.Builder(this)
            .setView(input)
            .setPositiveButton("Save") { _, _ -> attempt { store.rename(todo, "${input.text.trim()}") } }
            .setNegativeButton("Remove") { _, _ -> attempt { store.todos.delete(todo) } }
            .show()
    }

    private fun label(todo: Todo?) = if (todo == null) "no item" else "${if (todo.done) "☑" else "☐"} ${todo.text}"

    private fun attempt(onFailure: () -> Unit = {}, work: suspend () -> Unit) = scope.launch {
        try {
            work()
        } catch (e: Exception) {
            if (e !is QuorumliteException && e !is SQLiteException) throw e
            Toast.makeText(this@TodoActivity, e.message, Toast.LENGTH_LONG).show()
            onFailure()
        }
    }

    private fun field(label: String) = EditText(this).apply { hint = label }

    private fun button(label: String, action: () -> Unit) = Button(this).apply {
        text = label
        setOnClickListener { action() }
    }

    private fun column(vararg views: View) = LinearLayout(this).apply {
        orientation = LinearLayout.VERTICAL
        views.forEach(::addView)
    }

    private fun show(vararg views: View) = setContentView(column(*views).apply { fitsSystemWindows = true })
}
