import io.quorumlite.Node
import io.quorumlite.Rows
import io.quorumlite.decode
import kotlinx.coroutines.flow.fold
import kotlinx.coroutines.runBlocking

/** The features through Quorumlite's `suspend` functions. */
class Suspending(private val node: Node, private val workload: Workload) : Side {
    private val point = workload["point_read"]
    private val insert = workload["insert"]
    private val body = workload.body

    override fun run(feature: Feature, keys: LongArray): Long = runBlocking { keys.sumOf { once(feature, it) } }

    override fun close() = node.close()

    private suspend fun once(feature: Feature, key: Long): Long =
        when (feature) {
            Feature.POINT_READ -> node.query(point, key).ids()
            Feature.FIRST_ROW -> node.queryOne(workload["first_row"], key)?.long(0) ?: 0
            Feature.JOIN -> node.query(workload["join"], workload.author(key)).ids()
            Feature.SCAN -> node.query(workload["scan"]).sumOf { it.long(0) + it.long(1) }
            Feature.ROWS -> node.query(workload["rows"]).ids()
            Feature.OBJECTS -> node.query(workload["rows"]).decode<Item>().sumOf { it.id }
            Feature.STREAM -> node.queryStream(workload["stream"]).fold(0L) { ids, row -> ids + row.long(0) }
            Feature.TEXT_SEARCH -> node.query(workload["text_search"], workload.word(key)).ids()
            Feature.READ_TRANSACTION ->
                node.transaction<Long>(readOnly = true) { tx -> workload.neighbors(key).sumOf { tx.query(point, it).ids() } }
            Feature.WRITE -> node.execute(insert, key, body).rowsAffected
            Feature.TRANSACTION ->
                node.transaction<Long> { tx -> tx.query(point, key).ids() + tx.execute(insert, key, body).rowsAffected }
            Feature.INSERTS ->
                node.transaction<Long> { tx ->
                    (0..<workload.insertCount).sumOf { tx.execute(insert, key + it, body).rowsAffected }
                }
            Feature.EXECUTE_MANY ->
                node.executeMany(insert, (0..<workload.manyCount).map { listOf<Any>(key + it, body) }).rowsAffected
            Feature.SCRIPT -> node.executeScript(workload.script).rowsAffected
        }
}

private fun Rows.ids(): Long = sumOf { it.long(0) }
