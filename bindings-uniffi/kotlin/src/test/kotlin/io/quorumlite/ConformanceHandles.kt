package io.quorumlite

import kotlin.time.Duration.Companion.milliseconds
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.channels.ReceiveChannel
import kotlinx.coroutines.flow.produceIn
import kotlinx.coroutines.withTimeoutOrNull
import org.junit.jupiter.api.Assertions.assertNull

/** How long a step waits to check that nothing arrives. */
private val IDLE = 50.milliseconds

/** The handles that stay open between the steps of a conformance case. */
internal class Handles(private val node: Node) : AutoCloseable {
    val session = node.session()
    private var results: ReceiveChannel<Rows>? = null

    /** Runs a `watch` or `watch_next` step. */
    suspend fun watch(step: Step): Rows {
        if (step.verb == "watch") {
            results?.cancel()
            results = node.watch(step.calls.single().statement()).produceIn(CoroutineScope(Dispatchers.Default))
        }
        val channel = checkNotNull(results)
        if (step.expectsResult) return channel.receive()
        assertNull(withTimeoutOrNull(IDLE) { channel.receive() })
        return Rows(emptyList(), emptyList())
    }

    override fun close() {
        results?.cancel()
        session.close()
    }
}
