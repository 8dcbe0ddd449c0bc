package io.quorumlite.room

import androidx.room3.InvalidationTracker
import androidx.room3.Room
import androidx.room3.RoomDatabase
import androidx.room3.RoomOpenDelegate
import androidx.room3.executeSQL
import androidx.room3.migration.Migration
import androidx.room3.useReaderConnection
import androidx.room3.useWriterConnection
import androidx.room3.withWriteTransaction
import androidx.sqlite.SQLiteConnection
import androidx.sqlite.SQLiteException
import androidx.sqlite.execSQL
import io.quorumlite.Config
import io.quorumlite.Database
import io.quorumlite.Node
import io.quorumlite.Quorumlite
import io.quorumlite.Rights
import io.quorumlite.Role
import java.io.File
import java.net.ServerSocket
import kotlin.time.Duration.Companion.hours
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.cancelChildren
import kotlinx.coroutines.delay
import kotlinx.coroutines.flow.produceIn
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withTimeout
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertInstanceOf
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir

/** Room's runtime on several nodes. */
class ClusterTest {
    @TempDir lateinit var dir: File
    private val address = "127.0.0.1:${freePort()}"
    private val opened = ArrayList<AutoCloseable>()

    private fun freePort() = ServerSocket(0).use { it.localPort }

    private fun config(id: String) = Config("$dir/$id", nodeId = id, secret = "a secret for tests", join = listOf(address))

    private suspend fun start(config: Config) = Quorumlite.open(config).also(opened::add)

    private suspend fun follower() = start(config("n${opened.size}").copy(listen = "127.0.0.1:${freePort()}"))

    private fun withLeader(body: suspend CoroutineScope.(Node) -> Unit) =
        runBlocking(Dispatchers.IO) {
            try {
                withTimeout(60_000) {
                    body(start(config("leader").copy(listen = address, join = emptyList())))
                    coroutineContext.cancelChildren()
                }
            } finally {
                opened.asReversed().forEach { it.close() }
            }
        }

    /** Each instance has its own name, and thus its own lock file, as on separate machines. */
    private fun room(database: Database, version: Int = 1, serverSchema: Boolean = false): RoomDatabase {
        val driver = QuorumliteDriver(database, serverSchema)
        val builder = Room.databaseBuilder("$dir/room${opened.size}") { TestDatabase(version) }
        val db = builder.setDriver(driver).addMigrations(AddRow).build()
        driver.onWrite(db.invalidationTracker::refreshAsync)
        opened.add(AutoCloseable(db::close))
        return db
    }

    private suspend fun RoomDatabase.count() = useReaderConnection { reader ->
        reader.usePrepared("SELECT count(*) FROM Item") {
            it.step()
            it.getInt(0)
        }
    }

    @Test
    fun `a flow reports the tables that any node writes`() = withLeader { leader ->
        val db = room(follower())
        val changes = db.invalidationTracker.createFlow("Item", "Search").produceIn(this)
        changes.receive()
        // The first commit that a node observes counts for all tables.
        leader.execute("INSERT INTO Item VALUES (1)")
        assertTrue("Item" in changes.receive())
        assertEquals(1, db.count())
        leader.execute("INSERT INTO Search VALUES ('word')")
        assertEquals(setOf("Search"), changes.receive())
        db.withWriteTransaction { executeSQL("DELETE FROM Item") }
        assertEquals(setOf("Item"), changes.receive())
    }

    @Test
    fun `a driver uses and observes its own database`() = withLeader { leader ->
        val ann = leader.createDatabase("ann")
        val db = room(ann)
        val changes = db.invalidationTracker.createFlow("Item").produceIn(this)
        changes.receive()
        ann.execute("INSERT INTO Item VALUES (1)")
        assertEquals(setOf("Item"), changes.receive())
        assertEquals(1, db.count())
    }

    @Test
    fun `a dial-out replica opens offline, and its flow continues when it connects`() = withLeader { leader ->
        room(leader).count()
        // A wait for this timeout would fail the test.
        val device = start(config("device").copy(role = Role.LEARNER, timeout = 1.hours)).apply { suspend() }
        leader.execute("INSERT INTO Item VALUES (1)")
        val db = room(device)
        val changes = db.invalidationTracker.createFlow("Item").produceIn(this)
        changes.receive()
        assertEquals(0, db.count())
        device.resume()
        changes.receive()
        assertEquals(1, db.count())
    }

    @Test
    fun `a device with a token writes in transactions, and its flow reports them`() = withLeader { leader ->
        room(leader).count()
        val token = leader.issueToken("phone", Rights.WRITE)
        val db = room(start(Config("$dir/device", role = Role.LEARNER, join = listOf(address), token = token)))
        val changes = db.invalidationTracker.createFlow("Item").produceIn(this)
        changes.receive()
        db.withWriteTransaction { repeat(2) { executeSQL("INSERT INTO Item SELECT count(*) FROM Item") } }
        assertEquals(setOf("Item"), changes.receive())
        assertEquals(listOf(0L, 1L), leader.query("SELECT a FROM Item").map { it.long(0) })
    }

    @Test
    fun `a device writes offline, and its flow reports that and a rejection`() = withLeader { leader ->
        room(leader).count()
        leader.execute("CREATE TABLE Note(id TEXT PRIMARY KEY)")
        val token = leader.issueToken("phone", Rights.WRITE)
        val config = Config("$dir/device", role = Role.LEARNER, join = listOf(address), token = token, offlineWrites = true)
        val device = start(config).apply { suspend() }
        val db = room(device)
        val changes = db.invalidationTracker.createFlow("Item").produceIn(this)
        changes.receive()

        // The code that Room generates for @Insert reads the rowid, which will differ on the cluster.
        db.withWriteTransaction {
            executeSQL("INSERT OR ABORT INTO `Note` (`id`) VALUES ('phone')")
            usePrepared("SELECT changes()") { it.step() }
            usePrepared("SELECT last_insert_rowid()") { it.step() }
        }
        db.withWriteTransaction { executeSQL("INSERT INTO Item SELECT 7 WHERE NOT EXISTS (SELECT * FROM Item)") }
        assertTrue("Item" in changes.receive())
        assertEquals(1, db.count())
        db.withWriteTransaction {
            usePrepared("SELECT count(*) FROM Note") { it.step() }
            executeSQL("INSERT INTO Item VALUES (8)")
        }
        while (db.count() != 2) changes.receive()

        leader.execute("INSERT INTO Note VALUES ('office')")
        device.resume()
        while (db.count() != 1) changes.receive()
        device.outbox.flush()
        assertEquals(listOf("office", "phone"), leader.query("SELECT id FROM Note ORDER BY id").map { it.string(0) })
        assertEquals(listOf(7L), leader.query("SELECT a FROM Item").map { it.long(0) })
        assertEquals(listOf("CONFLICT"), device.outbox.rejected().map { it.error?.code })
    }

    @Test
    fun `Room's writes do on the cluster what they did offline, or are rejected with their rows`() = withLeader { leader ->
        room(leader).count()
        leader.execute("CREATE TABLE Note(id TEXT PRIMARY KEY, text TEXT)")
        val ids = listOf("update", "upsert", "replace", "delete").flatMap { listOf(it, "$it too late") }
        for (id in ids) leader.execute("INSERT INTO Note VALUES (?, 'old')", id)
        val token = leader.issueToken("phone", Rights.WRITE)
        val config = Config("$dir/device", role = Role.LEARNER, join = listOf(address), token = token, offlineWrites = true)
        val device = start(config).apply { suspend() }
        val db = room(device)

        // The statements that Room generates. Those without a conflict come first, because a rejection stops later deletes.
        for (id in ids.sortedBy { "late" in it }) {
            db.withWriteTransaction {
                val values = "INTO `Note` (`id`,`text`) VALUES ('$id','phone')"
                val assignments = "`Note` SET `id` = '$id',`text` = 'phone' WHERE `id` = '$id'"
                when (id.substringBefore(" ")) {
                    "update" -> executeSQL("UPDATE OR ABORT $assignments")
                    "upsert" -> {
                        assertTrue(runCatching { executeSQL("INSERT $values") }.isFailure)
                        executeSQL("UPDATE $assignments")
                    }
                    "replace" -> executeSQL("INSERT OR REPLACE $values")
                    else -> executeSQL("DELETE FROM `Note` WHERE `id` = '$id'")
                }
                usePrepared("SELECT changes()") { it.step() }
            }
        }
        leader.execute("UPDATE Note SET text = 'office' WHERE id LIKE '% too late'")
        suspend fun sync(): List<String?> {
            device.outbox.flush()
            val texts = leader.query("SELECT id, text FROM Note").associate { it.string(0) to it.string(1) }
            return ids.map(texts::get)
        }

        device.resume()
        assertEquals(listOf("phone", "office", "phone", "office", "phone", "office", null, "office"), sync())
        val rejected = device.outbox.rejected()
        assertEquals(List(3) { "OUTBOX_CONFLICT" } + "OUTBOX_DEPENDENCY", rejected.map { it.error?.code })
        val texts = rejected.map { write -> write.rows.single().run { listOf(seen, wanted, found).map { it?.string("text") } } }
        assertEquals(List(3) { listOf("old", "phone", "office") } + listOf(listOf("old", null, "office")), texts)

        for (write in rejected) device.outbox.applyAgain(write.id)
        assertEquals(List(6) { "phone" } + listOf(null, null), sync())
        assertEquals(0, device.outbox.rejected().size)
    }

    @Test
    fun `with the server's schema, Room opens any version and hash, and changes neither`() = withLeader { leader ->
        val early = room(leader, serverSchema = true)
        val error = runCatching { early.count() }
        assertTrue("no such table: Item" in "$error", "$error")
        assertEquals(0, leader.query("SELECT * FROM sqlite_master WHERE name IN ('Item', 'room_master_table')").size)

        room(leader, version = 2).count()
        leader.execute("UPDATE room_master_table SET identity_hash = 'other'")
        assertEquals(0, early.count())
        for (version in 1..3) {
            val db = room(leader, version, serverSchema = true)
            db.withWriteTransaction { executeSQL("INSERT INTO Item VALUES (1)") }
            assertEquals(version, db.count())
            val stored = listOf("PRAGMA user_version", "SELECT identity_hash FROM room_master_table WHERE id = 42 LIMIT 1").map { sql ->
                db.useWriterConnection { writer -> writer.usePrepared(sql) { it.apply { step() }.getText(0) } }
            }
            assertEquals(listOf("2", "other"), stored)
        }
    }

    @Test
    fun `with the server's schema, a callback cannot fill the database at each start`() = withLeader { leader ->
        val owner = room(leader).apply { count() }
        val fill = object : RoomDatabase.Callback() {
            override suspend fun onCreate(connection: SQLiteConnection) = connection.execSQL("INSERT INTO Item VALUES (1)")
        }
        val builder = Room.databaseBuilder("$dir/filled") { TestDatabase(1) }
        val db = builder.setDriver(QuorumliteDriver(leader, serverSchema = true)).addCallback(fill).build()
        opened.add(AutoCloseable(db::close))
        val error = runCatching { db.count() }
        assertTrue("Callback.onCreate cannot run SQL" in "$error", "$error")
        assertEquals(0, owner.count())
    }

    @Test
    fun `nodes that open at once create and migrate only once`() = withLeader { leader ->
        val nodes = listOf(leader, follower(), follower())
        for (version in 1..2) {
            assertEquals(List(3) { version - 1 }, nodes.map { room(it, version) }.map { async { it.count() } }.awaitAll())
        }
    }

    @Test
    fun `a migration that began without the lock checks the version again`() = withLeader { leader ->
        val holder = leader.session().apply { execute("BEGIN IMMEDIATE") }
        QuorumliteDriver(leader).open("").use { connection ->
            listOf("busy_timeout", "busy_timeout = 1", "journal_mode = WAL", "synchronous = NORMAL", "user_version")
                .forEach { connection.execSQL("PRAGMA $it") }
            holder.execute("PRAGMA user_version = 1")
            holder.execute("COMMIT")
            val error = runCatching { connection.execSQL("BEGIN EXCLUSIVE TRANSACTION") }
            assertTrue("another node migrated" in "$error" && !connection.inTransaction(), "$error")
        }
    }

    @Test
    fun `a flow needs no write lock, and a transaction that misses it commits nothing`() = withLeader { leader ->
        val db = room(leader)
        db.useWriterConnection { it.executeSQL("PRAGMA busy_timeout = 1") }
        val holder = leader.session().apply { execute("BEGIN IMMEDIATE") }
        db.invalidationTracker.createFlow("Item").produceIn(this).receive()
        val outcome = runCatching {
            db.withWriteTransaction {
                assertTrue(runCatching { executeSQL("INSERT INTO Item VALUES (1)") }.isFailure)
                holder.execute("ROLLBACK")
                runCatching { executeSQL("INSERT INTO Item VALUES (2)") }
            }
        }
        assertInstanceOf(SQLiteException::class.java, outcome.exceptionOrNull())
        db.withWriteTransaction { executeSQL("INSERT INTO Item VALUES (3)") }
        assertEquals(1, db.count())
    }
}

private object AddRow : Migration(1, 2) {
    override suspend fun migrate(connection: SQLiteConnection) {
        connection.execSQL("INSERT INTO Item VALUES (0)")
        // Gives the other nodes time to read the old version.
        delay(200)
    }
}

class TestDatabase(private val schemaVersion: Int) : RoomDatabase() {
    override fun createInvalidationTracker() =
        InvalidationTracker(this, mapOf("Search" to "Search_content"), emptyMap(), "Item", "Search")

    override fun createOpenDelegate(): RoomOpenDelegate =
        object : RoomOpenDelegate(schemaVersion, "hash", "hash") {
            override suspend fun createAllTables(connection: SQLiteConnection) {
                connection.execSQL("CREATE TABLE Item(a)")
                connection.execSQL("CREATE VIRTUAL TABLE Search USING FTS4(a)")
            }

            override suspend fun onOpen(connection: SQLiteConnection) = internalInitInvalidationTracker(connection)
            override suspend fun onValidateSchema(connection: SQLiteConnection) = ValidationResult(true, null)
            override suspend fun onCreate(connection: SQLiteConnection) {}
            override suspend fun onPreMigrate(connection: SQLiteConnection) {}
            override suspend fun onPostMigrate(connection: SQLiteConnection) {}
            override suspend fun dropAllTables(connection: SQLiteConnection) {}
        }

    override suspend fun clearAllTables() {}
}
