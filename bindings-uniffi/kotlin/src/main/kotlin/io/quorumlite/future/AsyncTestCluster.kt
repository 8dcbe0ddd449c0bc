package io.quorumlite.future

import io.quorumlite.Config
import io.quorumlite.testing.TestCluster
import java.util.concurrent.CompletableFuture
import java.util.function.Consumer
import kotlinx.coroutines.CoroutineStart

/** The Java API of [TestCluster]: nodes in this process, which a test can stop and restart. */
public class AsyncTestCluster private constructor(private val cluster: TestCluster) : AutoCloseable {
    /** The `quorumlite:` URL of each node. For JDBC, put `jdbc:` before it. */
    public val urls: List<String> get() = cluster.urls

    /** The handle on each node. That of a stopped one is closed, and a restart replaces it. */
    public val nodes: List<AsyncNode> get() = cluster.nodes.map(::AsyncNode)

    /** Returns the index of the leader: see [TestCluster.leader]. */
    public fun leader(): CompletableFuture<Int> = calls.promise { cluster.leader() }

    /** Disconnects and closes a node: see [TestCluster.stop]. */
    public fun stop(index: Int): CompletableFuture<Void?> = calls.completion { cluster.stop(index) }

    /** Opens these nodes again, or by default all stopped ones: see [TestCluster.restart]. */
    public fun restart(vararg indexes: Int): CompletableFuture<Void?> = calls.completion { cluster.restart(*indexes) }

    /** Closes all nodes, and deletes their files. Blocks until that is done. */
    override fun close(): Unit = cluster.close()

    /** Starts clusters. */
    public companion object {
        /** Starts [size] voters, with the options that [configure] sets: see [TestCluster.start]. */
        @JvmStatic
        @JvmOverloads
        public fun start(size: Int = 3, configure: Consumer<ConfigBuilder>? = null): CompletableFuture<AsyncTestCluster> {
            fun configured(config: Config) = ConfigBuilder(config.dir).also { configure?.accept(it) }.build()
            return calls.promise<AsyncTestCluster>(CoroutineStart.DEFAULT, { it.close() }) {
                AsyncTestCluster(TestCluster.start(size, ::configured))
            }
        }
    }
}
