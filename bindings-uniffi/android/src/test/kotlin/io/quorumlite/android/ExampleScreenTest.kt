package io.quorumlite.android

import android.app.AlertDialog
import android.view.View
import android.view.ViewGroup
import android.widget.Button
import android.widget.EditText
import android.widget.ListView
import android.widget.TextView
import io.quorumlite.todo.TodoActivity
import io.quorumlite.todo.TodoApplication
import io.quorumlite.todo.TodoServer
import kotlinx.coroutines.runBlocking
import org.junit.Test
import org.junit.runner.RunWith
import org.robolectric.Robolectric
import org.robolectric.RobolectricTestRunner
import org.robolectric.RuntimeEnvironment
import org.robolectric.annotation.Config
import org.robolectric.shadows.ShadowAlertDialog

/** Operates the screens of examples/android. */
@RunWith(RobolectricTestRunner::class)
@Config(sdk = [26], application = TodoApplication::class)
class ExampleScreenTest {
    private fun View.tree(): List<View> =
        listOf(this) + if (this is ViewGroup) (0 until childCount).flatMap { getChildAt(it).tree() } else emptyList()

    private inline fun <reified T> TodoActivity.views() = findViewById<View>(android.R.id.content).tree().filterIsInstance<T>()

    private fun TodoActivity.submit(vararg texts: String) {
        eventually { views<EditText>().size == texts.size }
        for ((field, text) in views<EditText>().zip(texts)) field.setText(text)
        views<Button>().single().performClick()
    }

    @Test
    fun signsInThenChangesAnItemAndResolvesAConflict() = TodoServer().use { server ->
        // In an application, the merged manifest starts the process's lifecycle.
        @Suppress("INVISIBLE_MEMBER", "INVISIBLE_REFERENCE")
        androidx.lifecycle.LifecycleDispatcher.init(RuntimeEnvironment.getApplication())
        @Suppress("INVISIBLE_MEMBER", "INVISIBLE_REFERENCE")
        androidx.lifecycle.ProcessLifecycleOwner.init(RuntimeEnvironment.getApplication())

        val activity = Robolectric.buildActivity(TodoActivity::class.java).setup().get()
        activity.submit(server.addresses.joinToString(), server.token)
        activity.submit("milk")
        val list = activity.views<ListView>().single()
        eventually { list.count == 1 }
        list.performItemClick(null, 0, 0)
        eventually { list.getItemAtPosition(0) == "☑ milk" }

        val phone = runBlocking { (activity.application as TodoApplication).store("", "") }.node
        runBlocking {
            phone.outbox.flush()
            phone.suspend()
            server.node.database("users/ann").execute("UPDATE todo SET text = 'fresh milk'")
        }
        list.onItemLongClickListener.onItemLongClick(list, null, 0, 0)
        val dialog = ShadowAlertDialog.getLatestAlertDialog()
        dialog.window.decorView.tree().filterIsInstance<EditText>().single().setText("oat milk")
        dialog.getButton(AlertDialog.BUTTON_POSITIVE).performClick()
        eventually { list.getItemAtPosition(0) == "☑ oat milk" }
        runBlocking { phone.resume() }

        val values = "You saw: ☑ milk\nYou wanted: ☑ oat milk\nIt is now: ☑ fresh milk"
        eventually { activity.views<TextView>().any { values in it.text } && list.getItemAtPosition(0) == "☑ fresh milk" }
        activity.views<Button>().single { it.text == "Keep mine" }.performClick()
        eventually { activity.views<Button>().size == 1 && list.getItemAtPosition(0) == "☑ oat milk" }
    }
}
