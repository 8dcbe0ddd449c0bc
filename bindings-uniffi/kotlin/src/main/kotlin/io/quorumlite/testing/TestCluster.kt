package io.quorumlite.testing

import io.quorumlite.Config
import io.quorumlite.Node
import io.quorumlite.Quorumlite
import io.quorumlite.QuorumliteException
import io.quorumlite.cancellable
import io.quorumlite.count
import io.quorumlite.detachable
import io.quorumlite.ffi.NativeCluster
import io.quorumlite.ffi.NativeNode
import io.quorumlite.ffi.createCluster
import io.quorumlite.initialized
import io.quorumlite.mapErrors
import io.quorumlite.toNative
import java.util.concurrent.ConcurrentSkipListMap
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking

/**
 * Nodes in this process and in a temporary folder, which a test can stop and restart. The node with the index 0 has the
 * ID `n1`, and so on. See docs/guides/testing-applications.md.
 *
 * ```
 * TestCluster.start().use { cluster ->
 *     cluster.stop(cluster.leader())
 *     cluster.nodes[cluster.leader()].execute("CREATE TABLE note(text TEXT)")
 *     cluster.restart()
 * }
 * ```
 */
public class TestCluster private constructor(
    private val native: NativeCluster,
    private val configure: (Config) -> Config,
) : AutoCloseable {
    private val nodesByIndex = ConcurrentSkipListMap<Int, Node>()

    /** The `quorumlite:` URL of each node, for code that opens the node itself. */
    public val urls: List<String> = native.urls()

    /** The handle on each node. That of a stopped one is closed, and a restart replaces it. */
    public val nodes: List<Node> get() = nodesByIndex.values.toList()

    /**
     * Waits until a running node leads a majority, and returns its index in [nodes].
     *
     * @throws QuorumliteException if too few nodes are running.
     */
    public suspend fun leader(): Int = cancellable<UInt> { native.leader(it) }.toInt()

    /**
     * Disconnects and closes a node. If the application has opened it too, that handle stays disconnected until the
     * restart. Idempotent.
     *
     * @throws IndexOutOfBoundsException if there is no such node.
     */
    public suspend fun stop(index: Int) {
        val node = nodes[index]
        detachable { native.stop(index.toUInt()) }
        node.shutdown()
    }

    /**
     * Stops these nodes if they run, and opens them together. By default it opens all stopped ones. It waits for a
     * leader, so a majority must be running afterwards.
     *
     * @throws QuorumliteException as for [Quorumlite.open].
     */
    public suspend fun restart(vararg indexes: Int) {
        for (index in indexes) {
            if (index !in urls.indices) throw IndexOutOfBoundsException("the cluster has no node $index")
        }
        val chosen = indexes.map { it.toUInt() }
        val configs = urls.map { configure(Config(it)).toNative() }
        val opened =
            cancellable<List<NativeNode?>>({ late -> late.forEach { it?.destroy() } }) { cancellation ->
                native.restart(chosen, configs, cancellation)
            }
        val replaced = opened.mapIndexed { index, handle -> handle?.let { nodesByIndex.put(index, Node(it)) } }
        for (node in replaced) node?.shutdown()
    }

    /** Closes all nodes, and deletes their files. Blocks until that is done. */
    override fun close() {
        try {
            runBlocking { nodes.forEach { launch { it.shutdown() } } }
        } finally {
            runBlocking { detachable { native.end() } }
        }
    }

    /** Starts clusters. */
    public companion object {
        /**
         * Starts the voters, and returns when they have elected a leader.
         *
         * @param size their number, from 1 to 9.
         * @param configure adds options to each, as in `{ it.copy(timeout = 30.seconds) }`.
         * @throws QuorumliteException as for [Quorumlite.open].
         */
        public suspend fun start(size: Int = 3, configure: (Config) -> Config = { it }): TestCluster {
            initialized
            val checked = checkNotNull(count(size, "size"))
            val parent: String = System.getProperty("java.io.tmpdir")
            val cluster = TestCluster(mapErrors { createCluster(parent, checked) }, configure)
            try {
                cluster.restart()
                return cluster
            } catch (e: Throwable) {
                cluster.close()
                throw e
            }
        }
    }
}
