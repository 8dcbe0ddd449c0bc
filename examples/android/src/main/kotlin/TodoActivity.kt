package io.quorumlite.todo

import android.app.Activity
import android.os.Bundle
import android.view.View
import android.widget.ArrayAdapter
import android.widget.Button
import android.widget.EditText
import android.widget.LinearLayout
import android.widget.ListView
import android.widget.TextView
import android.widget.Toast
import io.quorumlite.QuorumliteException
import kotlinx.coroutines.MainScope
import kotlinx.coroutines.cancel
import kotlinx.coroutines.launch

/** Asks for a token once, then shows the list. Tap an item to check it, and hold it to remove it. */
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
        val status = TextView(this).apply { setOnClickListener { attempt { store.dismissRejected() } } }
        val input = field("New item")
        val add = button("Add") {
            val text = "${input.text.trim()}"
            input.text.clear()
            if (text.isNotEmpty()) attempt { store.add(text) }
        }
        val labels = ArrayAdapter<String>(this, android.R.layout.simple_list_item_1)
        val list = ListView(this).apply { adapter = labels }
        show(status, input, add, list)

        attempt {
            store.todos.collect { todos ->
                labels.clear()
                labels.addAll(todos.map { "${if (it.done) "☑" else "☐"} ${it.text}" })
                list.setOnItemClickListener { _, _, i, _ -> attempt { store.setDone(todos[i].id, !todos[i].done) } }
                list.setOnItemLongClickListener { _, _, i, _ ->
                    attempt { store.remove(todos[i].id) }
                    true
                }
            }
        }
        attempt {
            store.syncState.collect { state ->
                status.text = "${if (state.connected) "Online" else "Offline"}, ${state.pending} pending"
                state.rejected.forEach { status.append("\nRejected: $it (tap to dismiss)") }
            }
        }
    }

    private fun attempt(onFailure: () -> Unit = {}, work: suspend () -> Unit) = scope.launch {
        try {
            work()
        } catch (e: QuorumliteException) {
            Toast.makeText(this@TodoActivity, e.message, Toast.LENGTH_LONG).show()
            onFailure()
        }
    }

    private fun field(label: String) = EditText(this).apply { hint = label }

    private fun button(label: String, action: () -> Unit) = Button(this).apply {
        text = label
        setOnClickListener { action() }
    }

    private fun show(vararg views: View) {
        val column = LinearLayout(this)
        column.orientation = LinearLayout.VERTICAL
        column.fitsSystemWindows = true
        views.forEach(column::addView)
        setContentView(column)
    }
}
