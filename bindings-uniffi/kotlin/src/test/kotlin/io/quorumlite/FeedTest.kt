// The Kotlin API of feeds. The core tests their guarantees.

package io.quorumlite

import java.nio.file.Path
import java.time.Duration
import java.time.Instant
import kotlin.time.Duration.Companion.milliseconds
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.withTimeoutOrNull
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir

class FeedTest {
    @Test
    fun `a standby takes over after a cancellation or a failed collector`(@TempDir dir: Path) = test {
        standalone(dir) { node ->
            node.createFeed("f")
            val cancelled = node.feed("f")
            val standby = node.feed("f")
            assertNull(withTimeoutOrNull(20.milliseconds) { cancelled.next() })
            assertTrue(cancelled.isClosed)

            val written = node.execute("CREATE TABLE t(v)")
            thrown<ArithmeticException> { standby.commits().collect { throw ArithmeticException() } }
            assertTrue(standby.isClosed)

            val commit = node.feed("f").commits().first()
            assertEquals(written.index, commit.index)
            assertEquals("CREATE TABLE t(v)", commit.changes.single().sql)
            assertTrue(commit.last && !commit.snapshot)
            assertEquals(0L, Duration.between(commit.time, Instant.now()).toHours())
            thrown<QuorumliteException.Closed> { cancelled.ack(commit.position) }
            thrown<IllegalArgumentException> { cancelled.ackStatement(-1) }
        }
    }

    @Test
    fun `a feed follows a pattern of databases`(@TempDir dir: Path) = test {
        standalone(dir) { node ->
            node.createFeed("f", databases = listOf("users/*"))
            node.createDatabase("users/ann").execute("CREATE TABLE t(v)")
            assertEquals("users/ann", node.feed("f").commits().first().database)
        }
    }

    @Test
    fun `the size limit and the webhook are part of the definition`(@TempDir dir: Path) = test {
        standalone(dir) { node ->
            val webhook = Webhook("http://127.0.0.1:1/changes", format = WebhookFormat.DEBEZIUM)
            node.createFeed("f", maxBytes = 5_000_000, webhook = webhook)
            node.resumeFeed("f")
            val info = node.feeds().single()
            assertEquals(5_000_000L, info.maxBytes)
            assertEquals(webhook.url, info.webhookUrl)
            val other = Webhook(webhook.url)
            val error = thrown<QuorumliteException.Config> { node.createFeed("f", maxBytes = 5_000_000, webhook = other) }
            assertEquals("CONFIG_EXISTS", error.code)
        }
    }
}
