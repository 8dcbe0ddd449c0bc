package io.quorumlite

import io.quorumlite.testing.TestCluster
import java.io.File
import java.net.URI
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertFalse
import org.junit.jupiter.api.Assertions.assertNotEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test

internal class TestClusterTest {
    @Test
    fun `a stopped leader is replaced, and catches up after its restart`() = test {
        val cluster = startCluster()
        val files = File(URI(cluster.urls[0]).schemeSpecificPart.substringBefore('?'))
        cluster.use {
            cluster.nodes[0].execute("CREATE TABLE t(a)")
            val old = cluster.leader()
            assertEquals("leader", cluster.nodes[old].status().state)
            cluster.stop(old)
            val next = cluster.leader()
            assertNotEquals(old, next)
            cluster.nodes[next].execute("INSERT INTO t VALUES (7)")
            cluster.restart()
            assertEquals(7L, cluster.nodes[old].queryValue<Long>("SELECT a FROM t"))
            assertTrue(files.exists())
        }
        assertTrue(cluster.nodes.all { it.isClosed })
        assertFalse(files.exists())
    }

    @Test
    fun `an invalid size or option is reported`() = test {
        thrown<QuorumliteException.Config> { TestCluster.start(0) }
        thrown<QuorumliteException.Config> { TestCluster.start { it.copy(maxLogBytes = 1) } }
    }
}
