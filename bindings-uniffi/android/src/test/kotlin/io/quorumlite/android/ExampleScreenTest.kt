package io.quorumlite.android

import android.view.ViewGroup
import android.widget.Button
import android.widget.EditText
import android.widget.ListView
import io.quorumlite.todo.TodoActivity
import io.quorumlite.todo.TodoApplication
import io.quorumlite.todo.TodoServer
import org.junit.Test
import org.junit.runner.RunWith
import org.robolectric.Robolectric
import org.robolectric.RobolectricTestRunner
import org.robolectric.RuntimeEnvironment
import org.robolectric.annotation.Config

/** Operates the screens of examples/android. */
@RunWith(RobolectricTestRunner::class)
@Config(sdk = [26], application = TodoApplication::class)
class ExampleScreenTest {
    private inline fun <reified T> TodoActivity.views(): List<T> {
        val column = findViewById<ViewGroup>(android.R.id.content).getChildAt(0) as ViewGroup? ?: return emptyList()
        return (0 until column.childCount).map(column::getChildAt).filterIsInstance<T>()
    }

    private fun TodoActivity.submit(vararg texts: String) {
        eventually { views<EditText>().size == texts.size }
        for ((field, text) in views<EditText>().zip(texts)) field.setText(text)
        views<Button>().single().performClick()
    }

    @Test
    fun signsInThenAddsAndChecksAnItem() = TodoServer().use { server ->
        // In an application, the merged manifest starts the process's lifecycle.
        @Suppress("INVISIBLE_MEMBER", "INVISIBLE_REFERENCE")
        androidx.lifecycle.LifecycleDispatcher.init(RuntimeEnvironment.getApplication())
        @Suppress("INVISIBLE_MEMBER", "INVISIBLE_REFERENCE")
        androidx.lifecycle.ProcessLifecycleOwner.init(RuntimeEnvironment.getApplication())

        val activity = Robolectric.buildActivity(TodoActivity::class.java).setup().get()
        activity.submit(server.address, server.token)
        activity.submit("milk")
        val list = activity.views<ListView>().single()
        eventually { list.count == 1 }
        list.performItemClick(null, 0, 0)
        eventually { list.getItemAtPosition(0) == "☑ milk" }
    }
}
