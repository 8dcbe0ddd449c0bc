package io.quorumlite.android

import android.net.ConnectivityManager
import androidx.lifecycle.Lifecycle.State
import androidx.lifecycle.LifecycleOwner
import androidx.lifecycle.LifecycleRegistry
import io.quorumlite.Config
import io.quorumlite.Quorumlite
import io.quorumlite.Role
import io.quorumlite.todo.TodoServer
import java.util.concurrent.atomic.AtomicInteger
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.async
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import org.junit.After
import org.junit.Assert.assertEquals
import org.junit.Test
import org.junit.runner.RunWith
import org.robolectric.RobolectricTestRunner
import org.robolectric.RuntimeEnvironment
import org.robolectric.shadow.api.Shadow
import org.robolectric.shadows.ShadowConnectivityManager
import org.robolectric.shadows.ShadowLooper
import org.robolectric.shadows.ShadowNetwork

/** Runs the main thread's tasks until [condition] holds. */
fun eventually(condition: () -> Boolean) {
    val deadline = System.nanoTime() + 60_000_000_000
    while (!condition()) {
        check(System.nanoTime() < deadline) { "timed out" }
        ShadowLooper.runMainLooperToNextTask()
        Thread.sleep(5)
    }
}

@RunWith(RobolectricTestRunner::class)
@org.robolectric.annotation.Config(sdk = [26])
class NodeLifecycleTest : LifecycleOwner {
    override val lifecycle = LifecycleRegistry(this)
    private val context = RuntimeEnvironment.getApplication()
    private val connectivity = context.getSystemService(ConnectivityManager::class.java)
    private val callbacks get() = Shadow.extract<ShadowConnectivityManager>(connectivity).networkCallbacks
    private val background = CoroutineScope(Dispatchers.IO)
    private val server = TodoServer()
    private val node = runBlocking {
        Quorumlite.open(Config(server.deviceDirectory, role = Role.LEARNER, join = server.addresses, token = server.token))
    }

    private fun follow(state: State): NodeLifecycle {
        lifecycle.currentState = state
        return NodeLifecycle(context, node, lifecycle).also { eventually { callbacks.size == 1 } }
    }

    @After
    fun closingTheNodeUnregistersTheHooks() {
        node.close()
        server.close()
        eventually { callbacks.isEmpty() && lifecycle.observerCount == 0 }
    }

    @Test
    fun sendsTheOutboxBeforeSuspendingAndResumesInTheForeground() {
        follow(State.RESUMED)
        val slow = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 300000) SELECT 'a', max(i) FROM n"
        runBlocking { node.outbox.add("INSERT INTO todo(id, text) $slow") }
        lifecycle.currentState = State.CREATED
        eventually { node.status().suspended && !node.status().connected }
        assertEquals(0, runBlocking { node.outbox.pending() }.size)
        lifecycle.currentState = State.STARTED
        eventually { node.status().connected }
    }

    @Test
    fun suspendsEvenIfTheOutboxCannotBeSent() {
        runBlocking { repeat(3) { server.cluster.stop(it) } }
        runBlocking { node.outbox.add("DELETE FROM todo") }
        follow(State.CREATED)
        eventually { node.status().suspended }
    }

    @Test
    fun reconnectsOnAnotherNetwork() {
        follow(State.RESUMED)
        val connections = AtomicInteger()
        background.launch(start = CoroutineStart.UNDISPATCHED) {
            node.events().collect { if (it.kind == "connected") connections.incrementAndGet() }
        }
        callbacks.single().onAvailable(ShadowNetwork.newInstance(77))
        eventually { connections.get() == 1 }
    }

    @Test
    fun backgroundWorkResumesTheNodeTemporarily() {
        val hooks = follow(State.CREATED)
        eventually { node.status().suspended }
        val work = background.async { hooks.keepResumed { node.execute("INSERT INTO todo(id, text) VALUES ('a', 'milk')") } }
        eventually { work.isCompleted && node.status().suspended }
        assertEquals(1L, runBlocking { work.await() }.rowsAffected)
    }
}
