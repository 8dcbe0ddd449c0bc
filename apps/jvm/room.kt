// packages: androidx.room3:room3-runtime-jvm:3.0.3 androidx.sqlite:sqlite-bundled-jvm:2.7.1
// ksp: androidx.room3:room3-compiler:3.0.3
// quorumlite: room

package notes

import androidx.room3.*
import androidx.room3.migration.Migration
import androidx.sqlite.SQLiteConnection
import androidx.sqlite.SQLiteException
import androidx.sqlite.driver.bundled.BundledSQLiteDriver
import androidx.sqlite.execSQL
import io.quorumlite.room.QuorumliteDriver
import kotlinx.coroutines.*
import kotlinx.coroutines.flow.*
import support.Support

@Entity(tableName = "Author")
data class OldAuthor(@PrimaryKey val id: Long, val name: String)

@Entity
data class Author(@PrimaryKey val id: Long, val name: String, val notes: Int)

@Entity(
    foreignKeys = [ForeignKey(Author::class, ["id"], ["author"], onDelete = ForeignKey.CASCADE)],
    indices = [Index("author")],
)
class Note(@PrimaryKey val id: Long, val author: Long, val body: String, val score: Double?, val image: ByteArray)

@Entity
@Fts4(contentEntity = Note::class)
data class NoteSearch(val body: String)

@Entity
@Fts4
data class Word(val text: String)

@Entity(indices = [Index("name", unique = true)])
data class Tag(@PrimaryKey(autoGenerate = true) val id: Long = 0, val name: String)

@Dao
interface Notes {
    @Upsert suspend fun save(author: Author): Long

    @Insert(onConflict = OnConflictStrategy.REPLACE) suspend fun put(note: Note)

    @Insert(onConflict = OnConflictStrategy.IGNORE) suspend fun tag(tags: List<Tag>): List<Long>

    @Insert suspend fun add(word: Word)

    @Delete suspend fun delete(author: Author): Int

    @Query("SELECT * FROM Author WHERE id = :id") suspend fun author(id: Long): Author?

    @Query("SELECT * FROM Author ORDER BY id") suspend fun authors(): List<Author>

    @Transaction @Query("SELECT * FROM Note WHERE id IN (:ids) ORDER BY id") suspend fun notes(ids: List<Long>): List<Note>

    @Query("SELECT count(*) FROM Note") fun count(): Flow<Int>

    @Query("SELECT count(*) FROM NoteSearch WHERE NoteSearch MATCH :word") fun hits(word: String): Flow<Int>

    @Query("SELECT count(*) FROM Word WHERE Word MATCH 'qu*'") fun words(): Flow<Int>

    @Transaction
    suspend fun publish(note: Note) {
        save(Author(note.author, "author ${note.author}", (author(note.author)?.notes ?: 0) + 1))
        put(note)
    }
}

@Database([OldAuthor::class, Note::class, NoteSearch::class, Word::class, Tag::class], version = 1, exportSchema = false)
abstract class OldDatabase : RoomDatabase()

@Database([Author::class, Note::class, NoteSearch::class, Word::class, Tag::class], version = 2, exportSchema = false)
abstract class NoteDatabase : RoomDatabase() {
    abstract fun notes(): Notes
}

/** Rebuilds a parent table. Its children must stay. */
object AddCount : Migration(1, 2) {
    override suspend fun migrate(connection: SQLiteConnection) {
        connection.execSQL("CREATE TABLE rebuilt(id INTEGER NOT NULL PRIMARY KEY, name TEXT NOT NULL, notes INTEGER NOT NULL)")
        connection.execSQL("INSERT INTO rebuilt SELECT id, name, 1 FROM Author")
        connection.execSQL("DROP TABLE Author")
        connection.execSQL("ALTER TABLE rebuilt RENAME TO Author")
    }
}

val url: String = System.getenv("DATABASE_URL")
val isOriginal = url.startsWith("jdbc:sqlite:")

inline fun <reified T : RoomDatabase> open(): T {
    val driver = if (isOriginal) BundledSQLiteDriver() else QuorumliteDriver(url.substringAfter('?', ""))
    val db = Room.databaseBuilder<T>("app.db").setDriver(driver).addMigrations(AddCount).build()
    (driver as? QuorumliteDriver)?.onWrite(db.invalidationTracker::refreshAsync)
    return db
}

suspend fun RoomDatabase.execute(sql: String) = useWriterConnection { it.executeSQL(sql) }

suspend fun StateFlow<Int>.reach(expected: Int) = withTimeout(60_000) { first { it == expected } }

fun note(id: Long, body: String) = Note(id, id % 7, body, (id / 4.0).takeIf { id % 2 == 1L }, byteArrayOf(0, id.toByte()))

fun main() = runBlocking(Dispatchers.IO) {
    val old = open<OldDatabase>()
    old.execute("INSERT INTO Author VALUES (1, 'Zoë')")
    old.execute("INSERT INTO Note VALUES (1, 1, 'final words', NULL, x'')")
    old.close()

    val db = open<NoteDatabase>()
    val notes = db.notes()
    val (count, hits, words) = listOf(notes.count(), notes.hits("final"), notes.words()).map { it.stateIn(this) }
    val migrated = listOf(notes.authors(), count.value, hits.value)
    db.clearAllTables()
    count.reach(0)

    Support.inThreads(600) { number ->
        runBlocking {
            val id = number + 1L
            notes.publish(note(id, "draft $id"))
            // Without recursive_triggers, the search would still find the draft.
            notes.put(note(id, "final $id"))
            check(notes.notes(listOf(id)).single().body == "final $id")
        }
    }
    val deleted = notes.delete(notes.author(3)!!)
    val remaining = notes.authors().sumOf { it.notes }

    // Only Quorumlite reports the writes of another instance.
    val other = if (isOriginal) db else open<NoteDatabase>()
    other.notes().add(Word("quorum"))
    words.reach(1)

    val orphan = runCatching { notes.put(note(3, "orphan")) }.exceptionOrNull() as SQLiteException
    db.withWriteTransaction {
        notes.tag(listOf(Tag(name = "kept")))
        withNestedTransaction<Unit> {
            notes.tag(listOf(Tag(name = "undone")))
            rollback(Unit)
        }
    }
    // This makes the number of index segments independent of the order of the writes.
    db.execute("INSERT INTO NoteSearch(NoteSearch) VALUES ('optimize')")
    Support.result(
        migrated, deleted, notes.authors(), count.reach(remaining), hits.reach(remaining), notes.hits("draft").first(),
        orphan.message, notes.tag(listOf("kept", "undone").map { Tag(name = it) }),
        notes.notes(listOf(1, 2, 3)).map { listOf(it.body, it.score, it.image.toList()) },
    )
    coroutineContext.job.children.forEach { it.cancelAndJoin() }
    other.close()
    db.close()
}
