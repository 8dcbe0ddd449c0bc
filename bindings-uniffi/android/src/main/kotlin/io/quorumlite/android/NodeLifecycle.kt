package io.quorumlite.android

import android.content.Context
import android.net.ConnectivityManager
import android.net.Network
import android.util.Log
import androidx.lifecycle.Lifecycle
import androidx.lifecycle.LifecycleEventObserver
import androidx.lifecycle.ProcessLifecycleOwner
import io.quorumlite.Node
import io.quorumlite.QuorumliteException
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.Job
import kotlinx.coroutines.MainScope
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.cancel
import kotlinx.coroutines.flow.collect
import kotlinx.coroutines.launch
import kotlinx.coroutines.sync.Mutex
import kotlinx.coroutines.sync.withLock
import kotlinx.coroutines.withContext

/** Android may freeze a process ten seconds after it was cached. */
private val FLUSH_TIMEOUT = 5.seconds

/**
 * Suspends [node] while the application is in the background, resumes it in the foreground, and
 * reconnects when the default network changes. Before a suspension, the outbox gets up to five
 * seconds to send its writes.
 *
 * Create one for each node, on any thread. It works until it or the node is closed.
 *
 * @param lifecycle the node runs while this is started; by default, while any activity is visible.
 */
public class NodeLifecycle @JvmOverloads constructor(
    context: Context,
    private val node: Node,
    private val lifecycle: Lifecycle = ProcessLifecycleOwner.get().lifecycle,
) : AutoCloseable {
    // All state is confined to the main thread.
    private val scope = MainScope()
    private val transitions = Mutex()
    private var latestUpdate: Job? = null
    private var holds = 0
    private var mustReconnect = false

    private val isNeeded get() = holds > 0 || lifecycle.currentState.isAtLeast(Lifecycle.State.STARTED)

    init {
        val connectivity = context.applicationContext.getSystemService(ConnectivityManager::class.java)
        scope.launch { observe(connectivity) }
    }

    /** Runs [block] with the node resumed even in the background, for example in a `CoroutineWorker`. */
    public suspend fun <T> keepResumed(block: suspend () -> T): T =
        try {
            withContext(NonCancellable + Dispatchers.Main) {
                holds++
                transition()
            }
            block()
        } finally {
            scope.launch {
                holds--
                update()
            }
        }

    /** Stops following the application. The node stays open, and suspended if it was. */
    override fun close(): Unit = scope.cancel()

    private suspend fun observe(connectivity: ConnectivityManager) {
        val observer = LifecycleEventObserver { _, _ -> update() }
        val networks = NetworkChanges(connectivity.activeNetwork)
        connectivity.registerDefaultNetworkCallback(networks)
        try {
            lifecycle.addObserver(observer)
            update()
            // The events end when the node closes.
            logFailure { node.events().collect() }
        } finally {
            lifecycle.removeObserver(observer)
            connectivity.unregisterNetworkCallback(networks)
            close()
        }
    }

    private fun update() {
        latestUpdate?.cancel()
        latestUpdate = scope.launch {
            if (!isNeeded) logFailure { node.outbox.flush(FLUSH_TIMEOUT) }
            // A cancelled call would continue in the core, and could overtake the next one.
            withContext(NonCancellable) { logFailure { transition() } }
        }
    }

    private suspend fun transition() = transitions.withLock {
        if (mustReconnect || !isNeeded) {
            mustReconnect = false
            node.suspend()
        }
        if (isNeeded) node.resume()
    }

    /** A lost network does not suspend the node: a local network may work without a default one. */
    private inner class NetworkChanges(private var current: Network?) : ConnectivityManager.NetworkCallback() {
        override fun onAvailable(network: Network) {
            // Registering reports the current network.
            if (network == current) return
            current = network
            scope.launch {
                mustReconnect = true
                if (isNeeded) update()
            }
        }

        override fun onLost(network: Network) {
            if (network == current) current = null
        }
    }
}

private inline fun logFailure(call: () -> Unit) {
    try {
        call()
    } catch (e: QuorumliteException) {
        Log.i("Quorumlite", "NodeLifecycle: $e")
    }
}
