// Runs tests/conformance/cases on disk, in memory, and through each node of a three-node cluster.

package io.quorumlite

import io.quorumlite.testing.TestCluster
import java.nio.file.Path
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.AfterAll
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assumptions.assumeTrue
import org.junit.jupiter.api.DynamicTest
import org.junit.jupiter.api.DynamicTest.dynamicTest
import org.junit.jupiter.api.Tag
import org.junit.jupiter.api.TestFactory
import org.junit.jupiter.api.TestInstance
import org.junit.jupiter.api.io.TempDir

private const val LEFT_OVER =
    "SELECT type, name FROM sqlite_schema" +
        " WHERE type IN ('table', 'view') AND substr(name, 1, length(:p)) = :p" +
        " ORDER BY sql LIKE 'CREATE VIRTUAL%' DESC, rowid DESC"

@TestInstance(TestInstance.Lifecycle.PER_CLASS)
internal class ConformanceTest {
    private val cases = conformanceCases()
    private var cluster: TestCluster? = null
    private var nodes = emptyMap<String, Node>()
    private val standalone = HashMap<Path, Node>()

    @TestFactory
    fun standalone(@TempDir dir: Path): List<DynamicTest> = standaloneTests(dir.resolve("n"))

    @TestFactory
    fun inMemory(): List<DynamicTest> = standaloneTests(Path.of(":memory:"))

    /** All cases share one node, because opening takes longer than a case. */
    private fun standaloneTests(location: Path): List<DynamicTest> {
        test { standalone[location] = Quorumlite.open(Config(location).copy(timeout = 30.seconds)) }
        val node = standalone.getValue(location)
        assertEquals(true, node.isOwner())
        return cases.filterNot { it.hasDevice }.mapIndexed { i, case ->
            dynamicTest(case.name) {
                assumeTrue(case.skip == null, case.skip)
                test {
                    val prefix = "c${i}_"
                    Handles(node).use { handles ->
                        for (step in case.steps(prefix)) {
                            val difference = difference(node, handles, step, null)
                            assertEquals(null, difference, "${case.file}: $step")
                        }
                    }
                    cleanUp(node, prefix)
                }
            }
        }
    }

    @TestFactory
    @Tag("slow")
    fun cluster(): List<DynamicTest> {
        test { cluster = startCluster() }
        nodes = checkNotNull(cluster).nodes.associateBy { it.status().nodeId }
        return cases.flatMapIndexed { i, case ->
            nodes.keys.map { via ->
                dynamicTest("${case.name} through $via") {
                    assumeTrue(case.skip == null, case.skip)
                    test { throughCluster(case, via, "c$i${via}_") }
                }
            }
        }
    }

    @AfterAll
    fun close() {
        cluster?.close()
        runBlocking { standalone.values.forEach { it.shutdown() } }
    }

    private suspend fun throughCluster(case: Case, via: String, prefix: String) {
        val node = nodes.getValue(via)
        val level = Consistency.LINEARIZABLE
        val hashes = HashSet<String>()
        val handles = Handles(node)
        suspend fun check(id: String, on: Node, step: Step, at: Consistency = level) =
            assertEquals(null, difference(on, handles, step, at), "on $id: ${case.file}: $step")
        try {
            for (step in case.steps(prefix)) {
                check(via, node, step)
                if (step.verb != "query") continue
                for ((id, other) in nodes) {
                    if (id != via) check(id, other, step, Consistency.ACKNOWLEDGED)
                }
            }
        } finally {
            handles.close()
            for (member in nodes.values) {
                member.query("SELECT 1", consistency = level)
                hashes.add(member.contentHash().hash)
            }
            cleanUp(node, prefix)
        }
        assertEquals(1, hashes.size, "the nodes differ after the case")
    }

    private suspend fun cleanUp(node: Node, prefix: String) {
        while (true) {
            val (type, name) = node.query(LEFT_OVER, mapOf("p" to prefix)).firstOrNull() ?: return
            node.execute("DROP $type \"${(name as String).replace("\"", "\"\"")}\"")
        }
    }
}

/** Runs one step on the node or session. Returns the mismatch, or `null`. */
private suspend fun difference(node: Node, handles: Handles, step: Step, level: Consistency?): String? {
    val open = step.inTransaction
    val target = if (step.onDevice) handles.device.node else node
    return callDifference(target, handles, step, if (step.onDevice) null else level)
        ?: if (open == null || open == handles.session.inTransaction) null else "inTransaction is not $open"
}

private suspend fun callDifference(node: Node, handles: Handles, step: Step, level: Consistency?): String? {
    val results =
        try {
            val database = if (step.onDatabase) node.database(step.tenant) else node
            when (step.verb) {
                "execute_batch" -> database.executeBatch(step.calls.map(Call::statement))
                "execute_many" -> listOf(database.executeMany(step.calls.single().sql, step.each))
                "query_one" -> listOf(ExecuteResult(0, 0, 0, oneRow(database, step.calls.single())))
                "query_value" -> listOf(ExecuteResult(0, 0, 0, oneValue(database, step.calls.single())))
                "database" -> listOf(ExecuteResult(0, 0, 0, handles.database(step)))
                "statements" -> listOf(ExecuteResult(0, 0, 0, handles.statements(step)))
                "outbox" -> throughOutbox(node.outbox, step.calls.map(Call::statement))
                "session" -> listOf(inSession(handles.session, step.calls.single()))
                "script" -> {
                    val affected = database.executeScript(step.calls.single().sql).rowsAffected
                    listOf(ExecuteResult(affected, 0, 0, Rows(emptyList(), emptyList())))
                }
                "lifecycle" -> {
                    val suspends = step.calls.single().sql == "suspend"
                    if (suspends) node.suspend() else node.resume()
                    return if (node.status().suspended == suspends) null else "the status differs"
                }
                "transaction" -> {
                    val rows =
                        database.transaction { tx ->
                            val last = runBlock(tx, step.block)
                            step.outside?.let { node.execute(it) }
                            last
                        }
                    listOf(ExecuteResult(0, 0, 0, rows))
                }
                "watch", "watch_next" -> listOf(ExecuteResult(0, 0, 0, handles.watch(step)))
                "token" -> {
                    val address = node.status().address ?: return null
                    listOf(ExecuteResult(0, 0, 0, handles.token(step, address)))
                }
                "device" -> listOf(ExecuteResult(0, 0, 0, handles.runDevice(step)))
                "feed" -> listOf(ExecuteResult(0, 0, 0, handles.feed(checkNotNull(step.feed))))
                else -> listOf(single(database, step.verb, step.calls.single(), level))
            }
        } catch (e: QuorumliteException) {
            val same = step.error == Failure(e.kind, e.code, e.maybeApplied)
            return if (same) null else "failed with $e instead of ${step.error ?: "succeeding"}"
        }
    if (step.error != null) return "succeeded instead of failing with ${step.error}"
    if (results.size != step.expected.size) return "${results.size} results"
    return step.expected.zip(results).firstNotNullOfOrNull { (want, got) -> difference(want, got) }
}

/** Runs a transaction's body and returns the rows of its last statement. */
private suspend fun runBlock(tx: Transaction, block: List<*>): Rows {
    var rows = Rows(emptyList(), emptyList())
    for (item in block) {
        if (item is String) {
            rows = tx.execute(item).rows
            continue
        }
        try {
            tx.savepoint { runBlock(it, item as List<*>) }
        } catch (_: QuorumliteException) {
            // The savepoint was rolled back.
        }
    }
    return rows
}

private suspend fun inSession(session: Session, call: Call): ExecuteResult {
    val (sql, params) = call.sql to call.params
    @Suppress("UNCHECKED_CAST")
    val result =
        when (params) {
            null -> session.execute(sql)
            is Map<*, *> -> session.execute(sql, params as Map<String, Any?>)
            else -> session.execute(sql, params as List<Any?>)
        }
    return ExecuteResult(0, 0, 0, result.rows)
}

private suspend fun single(database: Database, verb: String, call: Call, level: Consistency?): ExecuteResult {
    val (sql, params) = call.sql to call.params
    @Suppress("UNCHECKED_CAST")
    return if (verb == "execute") {
        when (params) {
            null -> database.execute(sql)
            is Map<*, *> -> database.execute(sql, params as Map<String, Any?>)
            else -> database.execute(sql, params as List<Any?>)
        }
    } else {
        val rows =
            when (params) {
                null -> database.query(sql, consistency = level)
                is Map<*, *> -> database.query(sql, params as Map<String, Any?>, consistency = level)
                else -> database.query(sql, params as List<Any?>, consistency = level)
            }
        ExecuteResult(0, 0, 0, rows)
    }
}

private suspend fun oneRow(database: Database, call: Call): Rows {
    val (sql, params) = call.sql to call.params
    @Suppress("UNCHECKED_CAST")
    val row =
        when (params) {
            null -> database.queryOne(sql)
            is Map<*, *> -> database.queryOne(sql, params as Map<String, Any?>)
            else -> database.queryOne(sql, params as List<Any?>)
        }
    return unnamedRows(listOfNotNull(row).map { it.toMap().toSortedMap().values.toList() })
}

private suspend fun oneValue(database: Database, call: Call): Rows {
    val (sql, params) = call.sql to call.params
    @Suppress("UNCHECKED_CAST")
    val value =
        when (params) {
            null -> database.queryValue<Any>(sql)
            is Map<*, *> -> database.queryValue<Any>(sql, params as Map<String, Any?>)
            else -> database.queryValue<Any>(sql, params as List<Any?>)
        }
    return unnamedRows(listOf(listOf(value)))
}

private fun difference(want: Expected, got: ExecuteResult): String? {
    val rows = got.rows.lists()
    return when {
        want.columns != null && want.columns != got.rows.columns ->
            "columns ${got.rows.columns} instead of ${want.columns}"
        want.rows != null && want.rows.size != rows.size ->
            "${rows.size} rows instead of ${want.rows.size}: ${show(rows)}"
        want.rowsAffected != null && want.rowsAffected != got.rowsAffected ->
            "rows_affected ${got.rowsAffected} instead of ${want.rowsAffected}"
        want.lastInsertRowid != null && want.lastInsertRowid != got.lastInsertRowid ->
            "last_insert_rowid ${got.lastInsertRowid} instead of ${want.lastInsertRowid}"
        else ->
            want.rows?.zip(rows)?.withIndex()?.firstNotNullOfOrNull { (i, pair) ->
                val (a, b) = pair
                val same = a.size == b.size && a.indices.all { same(a[it], b[it]) }
                if (same) null else "row $i is ${show(b)} instead of ${show(a)}"
            }
    }
}

/** Boxed doubles are equal by their bits, and never equal to a boxed Long. */
private fun same(a: Any?, b: Any?): Boolean =
    if (a is ByteArray && b is ByteArray) a.contentEquals(b) else a == b

private fun show(thing: List<Any?>): String =
    thing
        .joinToString(prefix = "[", postfix = "]") {
            when (it) {
                is ByteArray -> "x:${it.toHexString()}"
                is List<*> -> show(it)
                null -> "null"
                else -> "${it.javaClass.simpleName}:$it"
            }
        }
        .take(400)

/** Sends one write, and throws its error if it is rejected. The results are empty. */
private suspend fun throughOutbox(outbox: Outbox, statements: List<Statement>): List<ExecuteResult> {
    val id = outbox.addBatch(statements)
    outbox.flush()
    kotlin.check(outbox.pending().isEmpty())
    val write = outbox.rejected().firstOrNull()
    if (write == null) return statements.map { ExecuteResult(0, 0, 0, Rows(emptyList(), emptyList())) }
    kotlin.check(write.id == id && write.statements.map { it.sql } == statements.map { it.sql })
    outbox.dismiss(id)
    throw checkNotNull(write.error)
}
