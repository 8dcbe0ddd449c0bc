// The format of the conformance cases, as tests/conformance/README.md describes it.

package io.quorumlite

import java.time.Instant
import java.util.UUID
import kotlin.io.path.listDirectoryEntries
import kotlin.io.path.name
import org.tomlj.Toml
import org.tomlj.TomlArray
import org.tomlj.TomlTable

private val RUNNERS = setOf("sqlite3", "python", "rust", "node", "kotlin", "swift")
private val KINDS = setOf("Sql", "Constraint", "Conflict", "Forbidden", "Busy", "Config")
private val DATABASE_VERBS = setOf("execute", "execute_batch", "execute_many", "query", "query_one", "query_value", "script", "transaction")
private val VERBS = DATABASE_VERBS + setOf("database", "device", "feed", "lifecycle", "outbox", "session", "statements", "token", "watch", "watch_next")
private val ROWS = setOf("columns", "rows")
private val COUNTS = setOf("rows_affected", "last_insert_rowid")

/** A test case. [steps] substitutes the table prefix. */
internal class Case(val file: String, val name: String, val skip: String?, private val raw: TomlTable) {
    /** Whether it needs a cluster, to which its device can connect. */
    val hasDevice: Boolean get() = raw.getArray("steps").items().any { (it as TomlTable).contains("device") }

    fun steps(prefix: String): List<Step> {
        val setup = raw.getArray("setup").items().map { Step("execute", Statement(it as String, prefix)) }
        return setup + raw.getArray("steps").items().map { step(it as TomlTable, prefix) }
    }
}

/** A statement from a case file. */
internal class Call(val sql: String, val params: Any?) {
    fun statement(): Statement =
        when (params) {
            null -> Statement(sql)
            is Map<*, *> -> @Suppress("UNCHECKED_CAST") Statement(sql, params as Map<String, Any?>)
            else -> Statement(sql, params as List<Any?>)
        }
}

/** A statement's expected result; `null` fields are not compared. */
internal class Expected(
    val columns: List<String>? = null,
    val rows: List<List<Any?>>? = null,
    val rowsAffected: Long? = null,
    val lastInsertRowid: Long? = null,
) {
    val isEmpty: Boolean get() = listOfNotNull(columns, rows, rowsAffected, lastInsertRowid).isEmpty()
}

/** The arguments of a `feed` step. */
internal class FeedStep(val action: String, val name: String, val tables: List<String>?, val snapshot: Boolean)

internal data class Failure(val kind: String, val code: String, val maybeApplied: Boolean)

internal class Step(
    val verb: String,
    val calls: List<Call>,
    val expected: List<Expected>,
    val error: Failure?,
    val inTransaction: Boolean? = null,
    /** A transaction's body: SQL strings, and nested lists for savepoints. */
    val block: List<Any> = emptyList(),
    /** Whether a `watch_next` step expects a result. */
    val expectsResult: Boolean = true,
    val feed: FeedStep? = null,
    val prefix: String = "",
    val onDatabase: Boolean = false,
    val onDevice: Boolean = false,
    /** SQL that a transaction's function passes to the node. */
    val outside: String? = null,
    /** The rows of `execute_many`. */
    val each: List<Any> = emptyList(),
    val migrations: List<Migration> = emptyList(),
) {
    /** The name of the case's own database. */
    val tenant: String get() = "${prefix}db/tenant"

    constructor(verb: String, setup: Call) : this(verb, listOf(setup), listOf(Expected()), null)

    override fun toString(): String = "$verb: ${calls.joinToString("; ") { it.sql }}"
}

private fun Statement(sql: String, prefix: String): Call = Call(sql.replace("{p}", prefix), null)

/** All cases, sorted by file name. Throws on the first malformed one. */
internal fun conformanceCases(): List<Case> {
    val folder = REPOSITORY.resolve("tests/conformance/cases")
    val cases = ArrayList<Case>()
    for (file in folder.listDirectoryEntries("*.toml").sortedBy { it.name }) {
        val document = Toml.parse(file)
        require(!document.hasErrors()) { "${file.name}: ${document.errors().first()}" }
        document.only(setOf("case"), file.name)
        for (raw in document.getArray("case").items()) {
            raw as TomlTable
            val name = raw.getString("name").orEmpty()
            val where = "${file.name}: $name"
            raw.only(setOf("name", "why", "skip", "since", "uses", "setup", "steps"), where)
            require(Regex("[a-z0-9_]+").matches(name) && cases.none { it.name == name }) {
                "$where: the name is malformed or used twice"
            }
            val skip = raw.getTable("skip")
            skip?.only(RUNNERS, "$where: skip")
            val case = Case(file.name, name, skip?.getString("kotlin"), raw)
            try {
                case.steps("p_")
            } catch (e: RuntimeException) {
                throw IllegalArgumentException("$where: ${e.message}", e)
            }
            cases.add(case)
        }
    }
    require(cases.isNotEmpty()) { "no cases in $folder" }
    return cases
}

private fun TomlArray?.items(): List<Any> = this?.let { a -> List(a.size()) { a.get(it) } }.orEmpty()

private fun TomlTable.only(allowed: Set<String>, where: String) {
    val unknown = keySet() - allowed
    require(unknown.isEmpty()) { "$where: unknown keys $unknown" }
}

private fun step(raw: TomlTable, prefix: String): Step {
    val verb = VERBS.single { raw.contains(it) }
    val common = if (verb in DATABASE_VERBS) setOf(verb, "error", "on_database", "on_device") else setOf(verb, "error")
    val calls: List<Call>
    val expected: List<Expected>
    var block = emptyList<Any>()
    if (verb == "execute_batch" || verb == "outbox") {
        raw.only(common + "results", "step")
        calls =
            raw.getArray(verb).items().map {
                it as TomlTable
                it.only(setOf("sql", "params"), "statement")
                call(it.getString("sql")!!, it.get("params"), prefix)
            }
        expected =
            raw.getArray("results")?.items()?.map {
                it as TomlTable
                it.only(ROWS + COUNTS, "result")
                expected(it, prefix)
            } ?: calls.map { Expected() }
        require(calls.size == expected.size) { "as many results as statements" }
    } else if (verb == "transaction") {
        raw.only(common + ROWS + "outside", "step")
        block = block(raw.getArray(verb)!!, prefix)
        calls = listOf(Call(block.toString(), null))
        expected = listOf(expected(raw, prefix))
    } else if (verb == "watch_next") {
        raw.only(common + ROWS, "step")
        calls = emptyList()
        expected = listOf(expected(raw, prefix))
    } else {
        val allowed =
            when (verb) {
                "execute" -> ROWS + COUNTS + "params"
                "session" -> ROWS + "params" + "in_transaction"
                "lifecycle" -> emptySet()
                "script" -> setOf("rows_affected")
                "execute_many" -> COUNTS + "each"
                "database" -> setOf("rows", "migrations")
                "statements", "token", "device" -> setOf("rows")
                "feed" -> setOf("rows", "tables", "snapshot")
                else -> ROWS + "params"
            }
        raw.only(common + allowed, "step")
        calls = listOf(call(raw.getString(verb)!!, raw.get("params"), prefix))
        expected = listOf(expected(raw, prefix))
    }
    val error =
        raw.getTable("error")?.let {
            it.only(setOf("kind", "code", "maybe_applied"), "error")
            require(expected.all(Expected::isEmpty)) { "an error or a result, not both" }
            Failure(it.getString("kind")!!, it.getString("code")!!, it.getBoolean("maybe_applied") == true)
        }
    if (error != null) {
        require(error.kind in KINDS && Regex("[A-Z][A-Z0-9_]*").matches(error.code)) { "no error" }
    }
    val expectsResult = raw.getBoolean("watch_next") != false
    val tables = raw.getArray("tables")?.items()?.map { (it as String).replace("{p}", prefix) }
    val feed = raw.getString("feed")?.let { FeedStep(it, "${prefix}feed", tables, raw.getBoolean("snapshot") == true) }
    return Step(
        verb,
        calls,
        expected,
        error,
        raw.getBoolean("in_transaction"),
        block,
        expectsResult,
        feed,
        prefix,
        onDatabase = raw.getBoolean("on_database") == true,
        onDevice = raw.getBoolean("on_device") == true,
        outside = raw.getString("outside")?.replace("{p}", prefix),
        each = raw.getArray("each").items().map { parameters(it, prefix) },
        migrations = raw.getArray("migrations").items().mapIndexed { i, item -> migration(i + 1L, item as TomlTable) },
    )
}

private fun migration(version: Long, raw: TomlTable): Migration {
    raw.only(setOf("sql", "function"), "migration")
    val function = raw.getString("function") ?: return Migration(version, "step", raw.getString("sql")!!)
    return Migration(version, "step") { tx -> tx.execute(function, tx.database) }
}

private fun block(raw: TomlArray, prefix: String): List<Any> =
    raw.items().map { if (it is TomlArray) block(it, prefix) else (it as String).replace("{p}", prefix) }

private fun call(sql: String, params: Any?, prefix: String): Call =
    Call(sql.replace("{p}", prefix), params?.let { parameters(it, prefix) })

/** A list or a map. */
private fun parameters(raw: Any, prefix: String): Any =
    when (raw) {
        is TomlTable -> raw.keySet().associateWith { value(raw.get(listOf(it))!!, prefix) }
        else -> (raw as TomlArray).items().map { value(it, prefix) }
    }

private fun expected(raw: TomlTable, prefix: String): Expected =
    Expected(
        raw.getArray("columns")?.items()?.map { (it as String).replace("{p}", prefix) },
        raw.getArray("rows")?.items()?.map { row -> (row as TomlArray).items().map { value(it, prefix) } },
        raw.getLong("rows_affected"),
        raw.getLong("last_insert_rowid"),
    )

private fun value(from: Any, prefix: String): Any? {
    var times = 1
    var raw = from
    if (raw is TomlTable) {
        raw.only(setOf("repeat", "times"), "value")
        times = raw.getLong("times")!!.toInt()
        raw = raw.getString("repeat")!!
        require(raw.startsWith("t:") || raw.startsWith("x:")) { "only t: and x: can be repeated: $raw" }
    }
    val written = (raw as String).replace("{p}", prefix)
    if (written == "null") return null
    val text = written.drop(2)
    return when (written.take(2)) {
        "i:" -> text.toLong()
        "r:" ->
            when (text) {
                "inf" -> Double.POSITIVE_INFINITY
                "-inf" -> Double.NEGATIVE_INFINITY
                "nan" -> Double.NaN
                else -> {
                    require(Regex("-?[0-9].*").matches(text)) { "not a value: $written" }
                    text.toDouble()
                }
            }
        "t:" -> text.repeat(times)
        "d:" -> Instant.ofEpochMilli(text.toLong())
        "u:" -> UUID.fromString(text)
        "v:" -> text.split(',').map { it.toFloat() }.toFloatArray()
        "x:" -> {
            require(Regex("([0-9a-f]{2})*").matches(text)) { "not a value: $written" }
            val bytes = text.chunked(2).map { it.toInt(16).toByte() }.toByteArray()
            ByteArray(bytes.size * times) { bytes[it % bytes.size] }
        }
        else -> throw IllegalArgumentException("not a value: $written")
    }
}
