// packages: app.cash.sqldelight:sqlite-driver:2.3.2 app.cash.sqldelight:coroutines-extensions-jvm:2.3.2
// sqldelight: app.cash.sqldelight:sqlite-3-38-dialect:2.3.2 app.cash.sqldelight:gradle-plugin:2.3.2
// sqldelight: app.cash.sqldelight:compiler-env:2.3.2
// quorumlite: sqldelight

import app.cash.sqldelight.coroutines.asFlow
import app.cash.sqldelight.coroutines.mapToOne
import app.cash.sqldelight.db.AfterVersion
import app.cash.sqldelight.db.SqlDriver
import app.cash.sqldelight.driver.jdbc.sqlite.JdbcSqliteDriver
import io.quorumlite.sqldelight.QuorumliteSqlDriver
import java.util.Properties
import kotlinx.coroutines.*
import kotlinx.coroutines.flow.*
import shop.Database
import support.Support

val url = System.getenv("DATABASE_URL").removePrefix("jdbc:")
val isOriginal = url.startsWith("sqlite:")

fun open(): SqlDriver = if (isOriginal) JdbcSqliteDriver(Support.url()) else QuorumliteSqlDriver(url)

fun openAndMigrate(): SqlDriver {
    val rename = AfterVersion(1) { it.execute(null, "UPDATE Product SET name = name || '!'", 0) }
    if (isOriginal) return JdbcSqliteDriver(Support.url(), Properties(), Database.Schema, false, rename)
    return QuorumliteSqlDriver(url).apply { migrate(Database.Schema, rename) }
}

suspend fun StateFlow<Long>.reach(expected: Long) = withTimeout(60_000) { first { it == expected } }

fun main() = runBlocking(Dispatchers.IO) {
    val first = open()
    first.execute(null, "CREATE TABLE Product(id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE)", 0)
    first.execute(null, "INSERT INTO Product VALUES (0, 'crêpe')", 0)
    first.execute(null, "PRAGMA user_version = 1", 0)

    val driver = openAndMigrate()
    val shop = Database(driver).shopQueries
    val paid = shop.countPaid().asFlow().mapToOne(Dispatchers.IO).stateIn(this)
    Support.inThreads(800) { step ->
        val number = step.toLong()
        val id = shop.transactionWithResult {
            shop.sell(number % 5, "product ${number % 5}")
            val price = (number / 4.0).takeIf { step % 2 == 1 }
            shop.record(number, number % 5, price, false, byteArrayOf(0, step.toByte())).executeAsOne().also {
                check(it == shop.lastId().executeAsOne())
            }
        }
        check(shop.pay(id).value == 1L)
    }
    val sold = paid.reach(shop.products().executeAsList().sumOf { it.sold })

    val outcomes = mutableListOf<String>()
    shop.transaction {
        afterCommit { outcomes += "committed" }
        afterRollback { outcomes += "rolled back" }
        shop.sell(9, "undone")
        transaction { rollback() }
    }
    val duplicate = runCatching { shop.sell(9, "product 1") }.exceptionOrNull()?.message.orEmpty()

    // Only Quorumlite reports the writes of another driver.
    val refunded = Database(if (isOriginal) driver else first).shopQueries.refund(listOf(1, 2, -1)).value
    Support.result(
        refunded, paid.reach(sold - 2), outcomes, "UNIQUE constraint failed: Product.name" in duplicate,
        shop.products().executeAsList(),
        shop.sales(0) { price, isPaid, receipt -> listOf(price, isPaid, receipt?.toList()) }.executeAsList(),
    )
    coroutineContext.job.children.forEach { it.cancelAndJoin() }
    first.close()
    driver.close()
}
