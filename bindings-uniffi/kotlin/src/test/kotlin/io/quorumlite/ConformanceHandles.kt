package io.quorumlite

import java.nio.file.Files
import kotlin.time.Duration
import kotlin.time.Duration.Companion.days
import kotlin.time.Duration.Companion.milliseconds
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.channels.ReceiveChannel
import kotlinx.coroutines.flow.produceIn
import kotlinx.coroutines.withTimeoutOrNull
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Assertions.assertTrue

/** How long a step waits to check that nothing arrives. */
private val IDLE = 50.milliseconds

/** The handles that stay open between the steps of a conformance case. */
internal class Handles(private val node: Node) : AutoCloseable {
    val session = node.session()
    val device = CaseDevice()
    private var results: ReceiveChannel<Rows>? = null
    private var consumer: Feed? = null
    private var position = 0L
    private var issued: String? = null
    private val events = ArrayList<StatementEvent>()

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

    /** Runs a `token` step on the member at [address]. */
    suspend fun token(step: Step, address: String): Rows {
        val name = "${step.prefix}device"
        val rows = ArrayList<List<Any?>>()
        when (val action = step.calls.single().sql) {
            "issue_read" -> issued = node.issueToken(name)
            "issue_write" -> issued = node.issueToken(name, Rights.WRITE, 30.days)
            "issue_read_only" -> issued = node.issueToken(name, Rights.WRITE, databases = listOf(name), readOnly = listOf("main"))
            "update_rights" -> node.updateToken(name, Rights.READ)
            "update_databases" -> node.updateToken(name, databases = listOf("main"), readOnly = emptyList())
            "revoke" -> node.revokeToken(name)
            "list" ->
                node.tokens().filter { it.name == name }.forEach {
                    rows.add(listOf(it.rights.name.lowercase(), it.expiresAtMs?.minus(it.issuedAtMs)))
                }
            "write" -> {
                val dir = Files.createTempDirectory("quorumlite")
                var device: Node? = null
                try {
                    device = Quorumlite.open(Config(dir).copy(role = Role.LEARNER, join = listOf(address), token = issued))
                    device.execute("DELETE FROM $name")
                } finally {
                    device?.shutdown()
                    dir.toFile().deleteRecursively()
                }
            }
            else -> error("unknown token action $action")
        }
        return unnamedRows(rows)
    }

    /** Runs a `device` step. */
    suspend fun runDevice(step: Step): Rows = unnamedRows(device.perform(step.calls.single().sql, node, issued))

    /** Runs a `feed` step. */
    suspend fun feed(step: FeedStep): Rows {
        val rows = ArrayList<List<Any?>>()
        when (step.action) {
            "create" -> node.createFeed(step.name, step.tables, step.snapshot)
            "drop" -> node.dropFeed(step.name)
            "list" -> node.feeds().filter { it.name == step.name }.forEach { rows.add(listOf(it.lag)) }
            "open" -> {
                consumer?.shutdown()
                consumer = node.feed(step.name)
            }
            "next" -> {
                do {
                    val commit = checkNotNull(consumer?.next())
                    position = commit.position
                    rows.addAll(commit.changes.map(::changeRow))
                } while (!commit.last)
            }
            "idle" -> assertNull(checkNotNull(consumer).next(IDLE))
            "writer" -> rows.add(listOf(checkNotNull(consumer?.next()).writer))
            "ack" -> checkNotNull(consumer).ack(position)
            "ack_statement" -> node.execute(checkNotNull(consumer).ackStatement(position))
            else -> error("unknown feed action ${step.action}")
        }
        return unnamedRows(rows)
    }

    /** Runs a `database` step. */
    suspend fun database(step: Step): Rows {
        val rows = ArrayList<List<Any?>>()
        when (val action = step.calls.single().sql) {
            "create" -> rows.add(listOf(node.createDatabase(step.tenant, step.migrations).name))
            "migrate" -> {
                val finished = ArrayList<String>()
                val migrated = node.migrateDatabases("${step.prefix}db/*", step.migrations) { finished.add(it.database) }
                rows.add(listOf<Any?>(migrated.toLong()) + finished)
            }
            "list" -> node.databases().filter { it.startsWith(step.prefix) }.forEach { rows.add(listOf(it)) }
            "has" -> rows.add(listOf(if (node.hasDatabase(step.tenant)) 1L else 0L))
            "drop" -> node.dropDatabase(step.tenant)
            else -> error("unknown database action $action")
        }
        return unnamedRows(rows)
    }

    /** Runs a `statements` step. */
    fun statements(step: Step): Rows {
        when (val action = step.calls.single().sql) {
            "record" -> node.onStatement { events.add(it) }
            "list" -> node.onStatement(null)
            else -> error("unknown statements action $action")
        }
        assertTrue(events.all { it.duration > Duration.ZERO })
        return unnamedRows(events.map { listOf(it.sql, it.database, (it.error as QuorumliteException?)?.code) })
    }

    override fun close() {
        node.onStatement(null)
        results?.cancel()
        consumer?.close()
        session.close()
        device.close()
    }
}

internal fun unnamedRows(rows: List<List<Any?>>): Rows = Rows(emptyList(), rows.map { Row(emptyList(), it) })

private fun changeRow(change: Change): List<Any?> {
    val row = mutableListOf<Any?>(change.op.name.lowercase(), change.table, change.oldRowid, change.newRowid)
    for (image in listOfNotNull(change.before, change.after)) row.addAll(image.toMap().toSortedMap().values)
    return row
}
