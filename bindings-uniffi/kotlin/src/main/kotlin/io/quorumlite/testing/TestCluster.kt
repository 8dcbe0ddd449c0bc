package io.quorumlite.testing

import io.quorumlite.Config
import io.quorumlite.Consistency
import io.quorumlite.Node
import io.quorumlite.Quorumlite
import io.quorumlite.QuorumliteException
import io.quorumlite.count
import io.quorumlite.ffi.clusterUrls
import io.quorumlite.initialized
import io.quorumlite.mapErrors
import java.io.File
import java.nio.file.Files
import java.util.concurrent.ConcurrentSkipListMap
import kotlinx.coroutines.coroutineScope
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
    private val folder: File,
    size: Int,
    private val configure: (Config) -> Config,
) : AutoCloseable {
    private val nodesByIndex = ConcurrentSkipListMap<Int, Node>()

    /** The `quorumlite:` URL of each node, for code that opens the node itself. */
    public val urls: List<String> = mapErrors { clusterUrls(folder.path, checkNotNull(count(size, "size"))) }

    /** The handle on each node. That of a stopped one is closed, and a restart replaces it. */
    public val nodes: List<Node> get() = nodesByIndex.values.toList()

    /**
     * Waits until a running node leads a majority, and returns its index in [nodes].
     *
     * @throws QuorumliteException if too few nodes are running.
     */
    public suspend fun leader(): Int {
        val node = nodes.firstOrNull { !it.isClosed } ?: nodes.first()
        node.query("SELECT 1", consistency = Consistency.LINEARIZABLE)
        return node.waitForLeader().removePrefix("n").toInt() - 1
    }

    /**
     * Disconnects and closes a node. If the application has opened it too, that handle stays disconnected until the
     * restart. Idempotent.
     *
     * @throws IndexOutOfBoundsException if there is no such node.
     */
    public suspend fun stop(index: Int) {
        val node = nodes[index]
        if (!node.isClosed) node.suspend()
        node.shutdown()
    }

    /**
     * Stops these nodes if they run, and opens them together. By default it opens all stopped ones. It waits for a
     * leader, so a majority must be running afterwards.
     *
     * @throws QuorumliteException as for [Quorumlite.open].
     */
    public suspend fun restart(vararg indexes: Int) {
        val chosen = indexes.distinct().ifEmpty { nodes.indices.filter { nodes[it].isClosed } }
        for (index in chosen) stop(index)
        openTogether(chosen)
    }

    /** Closes all nodes, and deletes their files. Blocks until that is done. */
    override fun close() {
        try {
            runBlocking { nodes.forEach { launch { it.shutdown() } } }
        } finally {
            folder.deleteRecursively()
        }
    }

    private suspend fun openTogether(indexes: Iterable<Int>): Unit = coroutineScope {
        for (index in indexes) {
            launch {
                val node = Quorumlite.open(configure(Config(urls[index])))
                nodesByIndex[index] = node
                node.resume()
            }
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
            val folder = Files.createTempDirectory("quorumlite-").toFile()
            var cluster: TestCluster? = null
            try {
                cluster = TestCluster(folder, size, configure)
                cluster.openTogether(cluster.urls.indices)
                return cluster
            } catch (e: Throwable) {
                cluster?.close()
                folder.deleteRecursively()
                throw e
            }
        }
    }
}
