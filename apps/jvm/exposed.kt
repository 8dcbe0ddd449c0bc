// packages: org.jetbrains.exposed:exposed-jdbc:1.6.1 org.jetbrains.exposed:exposed-dao:1.6.1
// packages: org.jetbrains.exposed:exposed-java-time:1.6.1 org.xerial:sqlite-jdbc:3.55.0.0

import java.sql.DriverManager
import java.time.LocalDateTime
import org.jetbrains.exposed.v1.core.*
import org.jetbrains.exposed.v1.core.dao.id.EntityID
import org.jetbrains.exposed.v1.core.dao.id.IntIdTable
import org.jetbrains.exposed.v1.core.statements.api.ExposedBlob
import org.jetbrains.exposed.v1.dao.IntEntity
import org.jetbrains.exposed.v1.dao.IntEntityClass
import org.jetbrains.exposed.v1.javatime.datetime
import org.jetbrains.exposed.v1.jdbc.*
import org.jetbrains.exposed.v1.jdbc.transactions.transaction
import support.Support

object Posts : IntIdTable() {
    val title = varchar("title", 40).uniqueIndex()
    val written = datetime("written")
    val image = blob("image")
}

object Tags : IntIdTable() {
    val post = reference("post", Posts, onDelete = ReferenceOption.CASCADE)
    val name = text("name")
}

object Totals : Table() {
    val key = integer("key")
    val posts = long("posts").default(1)
    override val primaryKey = PrimaryKey(key)
}

class Post(id: EntityID<Int>) : IntEntity(id) {
    companion object : IntEntityClass<Post>(Posts)

    var title by Posts.title
    var written by Posts.written
    var image by Posts.image
}

fun main() {
    val url = Support.url()
    // Retries would hide errors.
    Database.connect(url, DriverManager.getDriver(url).javaClass.name, databaseConfig = DatabaseConfig { defaultMaxAttempts = 1 })
    transaction { SchemaUtils.create(Posts, Tags, Totals) }
    Support.inThreads(1000) { number ->
        transaction {
            val post = Post.new {
                title = "post $number"
                written = LocalDateTime.of(2024, 1, 1, 0, 0).plusHours(number.toLong())
                image = ExposedBlob(byteArrayOf(0, number.toByte()))
            }
            Tags.batchInsert(listOf("all", "tag ${number % 3}")) {
                this[Tags.post] = post.id
                this[Tags.name] = it
            }
            Totals.upsert(onUpdate = { it[Totals.posts] = Totals.posts + 1 }) { it[key] = number % 4 }
        }
    }
    Support.violates("UNIQUE") { transaction { Posts.update { it[title] = "same" } } }
    transaction {
        val summary = listOf(Tags.name, Tags.id.count(), Posts.written.max())
        Support.result(
            (Posts innerJoin Tags).select(summary).groupBy(Tags.name).map { row -> summary.map { row[it] } },
            Post.find { Posts.title eq "post 7" }.single().image.bytes.toList(),
            Totals.selectAll().orderBy(Totals.key).map { it[Totals.posts] },
            Tags.deleteWhere(limit = 5) { name eq "all" },
            SchemaUtils.listTables(),
            SchemaUtils.addMissingColumnsStatements(Posts, Tags, Totals),
        )
    }
}
