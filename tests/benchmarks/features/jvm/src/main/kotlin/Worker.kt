// The workers for Kotlin and JDBC, beside sqlite-jdbc. The protocol is in ../../../../worker.py.

import io.quorumlite.Quorumlite
import java.io.File
import java.sql.DriverManager
import kotlin.time.DurationUnit
import kotlin.time.measureTimedValue
import kotlinx.coroutines.runBlocking
import kotlinx.serialization.Serializable

enum class Feature {
    POINT_READ, FIRST_ROW, JOIN, SCAN, ROWS, OBJECTS, STREAM, TEXT_SEARCH, READ_TRANSACTION,
    WRITE, TRANSACTION, INSERTS, EXECUTE_MANY, SCRIPT,
}

interface Side : AutoCloseable {
    /** Does one operation for each key, and returns the check. */
    fun run(feature: Feature, keys: LongArray): Long
}

/** A row of the features `rows`, `objects` and `stream`. */
@Serializable
class Item(val id: Long, val author: Long, val title: String, val price: Double)

class Workload(json: String) {
    val rows = members(json, "$").getValue("rows").toLong()
    private val sql = members(json, "$.sql")
    val body = "x".repeat(100)
    val insertCount = minOf(rows, 2000)
    val manyCount = minOf(rows, 10_000)
    val script = (0..<manyCount).joinToString("") { "INSERT INTO note(author, body) VALUES ($it, '$body');\n" }

    operator fun get(name: String): String = sql.getValue(name)

    fun author(key: Long): Long = (key - 1) % (rows / 10) + 1

    fun word(key: Long): String = "w${key % 1000}"

    /** The keys that a read-only transaction reads. */
    fun neighbors(key: Long): LongArray = longArrayOf(key, key / 2 + 1, key / 3 + 1)
}

/** The members of the object at [path]. The JDK has no parser for JSON, but SQLite does. */
private fun members(json: String, path: String): Map<String, String> =
    DriverManager.getConnection("jdbc:sqlite::memory:").use { connection ->
        val query = connection.prepareStatement("SELECT key, value FROM json_each(?, ?)")
        query.setString(1, json)
        query.setString(2, path)
        query.executeQuery().use { rows -> buildMap { while (rows.next()) put(rows.getString(1), rows.getString(2)) } }
    }

/** The arguments are `kotlin` or `jdbc`, and the folder. */
fun main(arguments: Array<String>) {
    val (name, folder) = arguments
    val workload = Workload(File(folder, "workload.json").readText())
    val replicated =
        when (name) {
            "kotlin" -> Suspending(runBlocking { Quorumlite.open("$folder/node") }, workload)
            "jdbc" -> Jdbc("jdbc:quorumlite:$folder/node", workload)
            else -> error("there is no interface $name")
        }
    val sides = mapOf("sqlite" to Jdbc("jdbc:sqlite:$folder/plain.db?synchronous=FULL", workload), "quorumlite" to replicated)
    // JDBC has only one way to read rows.
    val features = if (name == "jdbc") Feature.entries - Feature.OBJECTS else Feature.entries
    println(features.map { "\"${it.name.lowercase()}\"" })
    for (line in generateSequence(::readlnOrNull)) {
        val (feature, side, count, seed) = line.split(' ')
        val keys = LongArray(count.toInt()) { (seed.toLong() + it * 7919L) % workload.rows + 1 }
        val (check, time) = measureTimedValue { sides.getValue(side).run(Feature.valueOf(feature.uppercase()), keys) }
        println("${time.toDouble(DurationUnit.SECONDS)} $check")
    }
    sides.values.forEach(Side::close)
}
