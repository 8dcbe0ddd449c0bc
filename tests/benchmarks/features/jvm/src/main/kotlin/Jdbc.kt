import java.sql.DriverManager
import java.sql.PreparedStatement
import java.sql.ResultSet

/** The features through either JDBC driver, with prepared statements. */
class Jdbc(url: String, private val workload: Workload) : Side {
    private val connection = DriverManager.getConnection(url)
    private val point = prepare("point_read")
    private val firstRow = prepare("first_row")
    private val join = prepare("join")
    private val scan = prepare("scan")
    private val rows = prepare("rows")
    private val stream = prepare("stream")
    private val textSearch = prepare("text_search")
    private val adding = prepare("insert")

    override fun run(feature: Feature, keys: LongArray): Long = keys.sumOf { once(feature, it) }

    override fun close() = connection.close()

    private fun once(feature: Feature, key: Long): Long =
        when (feature) {
            Feature.POINT_READ -> read(key)
            Feature.FIRST_ROW ->
                firstRow.bound(key).executeQuery().use { if (it.next()) (it.getLong(1) to it.getString(2)).first else 0 }
            Feature.JOIN ->
                join.bound(workload.author(key)).all { Triple(getLong(1), getString(2), getString(3)) }.sumOf { it.first }
            Feature.SCAN -> scan.all { getLong(1) + getLong(2) }.single()
            Feature.ROWS, Feature.OBJECTS -> rows.all { item() }.sumOf { it.id }
            Feature.STREAM -> {
                var ids = 0L
                stream.each { ids += item().id }
                ids
            }
            Feature.TEXT_SEARCH -> textSearch.apply { setString(1, workload.word(key)) }.all { getLong(1) }.sum()
            Feature.READ_TRANSACTION -> transaction { workload.neighbors(key).sumOf(::read) }
            Feature.WRITE -> insert(key)
            Feature.TRANSACTION -> transaction { read(key) + insert(key) }
            Feature.INSERTS -> transaction { (0..<workload.insertCount).sumOf { insert(key + it) } }
            Feature.EXECUTE_MANY ->
                transaction {
                    for (i in 0..<workload.manyCount) note(key + i).addBatch()
                    adding.executeLargeBatch().sum()
                }
            Feature.SCRIPT -> transaction { connection.createStatement().use { it.executeLargeUpdate(workload.script) } }
        }

    private fun prepare(name: String) = connection.prepareStatement(workload[name])

    private fun read(key: Long): Long =
        point.bound(key).all { Triple(getLong(1), getString(2), getDouble(3)) }.sumOf { it.first }

    private fun note(key: Long) = adding.bound(key).apply { setString(2, workload.body) }

    private fun insert(key: Long): Long = note(key).executeLargeUpdate()

    /** Turning `autoCommit` on commits. Unlike `commit`, it does not begin another transaction. */
    private inline fun transaction(work: () -> Long): Long {
        connection.autoCommit = false
        return work().also { connection.autoCommit = true }
    }
}

private fun PreparedStatement.bound(first: Long) = apply { setLong(1, first) }

private inline fun PreparedStatement.each(read: ResultSet.() -> Unit) = executeQuery().use { while (it.next()) it.read() }

private inline fun <T> PreparedStatement.all(convert: ResultSet.() -> T): List<T> = buildList { each { add(convert()) } }

private fun ResultSet.item() = Item(getLong(1), getLong(2), getString(3), getDouble(4))
