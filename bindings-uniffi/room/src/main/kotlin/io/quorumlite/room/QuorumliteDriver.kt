package io.quorumlite.room

import androidx.sqlite.SQLiteConnection
import androidx.sqlite.SQLiteDriver
import io.quorumlite.Database
import io.quorumlite.blocking.Connection
import java.io.File
import java.net.URLEncoder
import java.util.concurrent.CopyOnWriteArrayList

/**
 * An androidx [SQLiteDriver] for Room that replaces `BundledSQLiteDriver`.
 *
 * ```
 * val driver = QuorumliteDriver(node)
 * val db = Room.databaseBuilder<AppDatabase>("app.db").setDriver(driver).build()
 * driver.onWrite(db.invalidationTracker::refreshAsync)
 * ```
 *
 * Calls throw `SQLiteException`. Its cause is the [io.quorumlite.QuorumliteException], if there is one.
 */
public class QuorumliteDriver private constructor(
    private val connect: (String) -> Connection,
    private val serverSchema: Boolean,
) : SQLiteDriver {
    private val listeners = CopyOnWriteArrayList<Runnable>()

    /**
     * Keeps the database `NAME` in a node in the directory `NAME.quorumlite`. An existing SQLite
     * file `NAME` is imported once, and left unchanged.
     *
     * @param options the query of a `quorumlite:` URL, such as `listen=10.0.0.2:7001&join=10.0.0.1:7001&secret=...`.
     * @param serverSchema as in the constructor that takes a [Database].
     */
    @JvmOverloads
    public constructor(options: String = "", serverSchema: Boolean = false) :
        this({ name -> Connection.open(url(name, options), SETTINGS) }, serverSchema)

    /**
     * Uses [database], whatever name Room is given. The application closes its node after Room.
     *
     * @param serverSchema whether the servers own the schema, as they do for a device with a token. Room then
     *   opens any version, and neither creates, migrates nor checks tables: a call that needs a missing table or
     *   column fails with its name. Room calls `Callback.onCreate` at each start, and SQL in it fails.
     */
    @JvmOverloads
    public constructor(database: Database, serverSchema: Boolean = false) :
        this({ _ -> Connection.open(database, SETTINGS) }, serverSchema)

    override fun open(fileName: String): SQLiteConnection =
        translateErrors { DriverConnection(connect(fileName), serverSchema) { listeners.forEach(Runnable::run) } }

    /**
     * Calls [listener] on a background thread after writes on any node, while Room observes a table.
     * Pass `db.invalidationTracker::refreshAsync`: by itself, Room looks for changes only after its own writes.
     *
     * @return a handle that removes the listener.
     */
    public fun onWrite(listener: Runnable): AutoCloseable {
        listeners.add(listener)
        return AutoCloseable { listeners.remove(listener) }
    }
}

/** The defaults of the bundled SQLite. Room enables foreign keys after its migrations. */
private val SETTINGS = mapOf("foreign_keys" to false, "dqs_dml" to true, "dqs_ddl" to true)

private fun url(fileName: String, options: String): String {
    if (fileName == ":memory:" || fileName.isEmpty()) return "quorumlite::memory:?$options"
    val file = File(fileName)
    val path = URLEncoder.encode(file.absolutePath, "UTF-8").replace("+", "%20")
    return "quorumlite:$path.quorumlite?$options" + if (file.isFile && file.length() > 0) "&import_file=$path" else ""
}
