package io.quorumlite

import io.quorumlite.ffi.BackupOptions
import io.quorumlite.ffi.NativeNode
import io.quorumlite.ffi.ReadOptions
import io.quorumlite.ffi.SessionOptions
import io.quorumlite.ffi.TransactionOptions
import io.quorumlite.ffi.WriteOptions
import java.io.InputStream
import java.io.OutputStream
import kotlin.time.Duration
import kotlinx.coroutines.flow.Flow

/**
 * One of a node's SQLite databases, from [Node.database]. A [Node] is also its own database `main`. It is cheap to
 * get one for each request, and it needs no closing. Any number of coroutines and threads may share it.
 *
 * A cancelled call returns at once, and a read stops. A write that is cancelled or times out
 * **may still be applied**.
 *
 * Pass parameters as arguments, as a `List` or, by name, as a `Map`; [Statement] lists their types. `timeout`
 * defaults to [Config.timeout].
 *
 * Any call that needs the cluster may throw [QuorumliteException.Unavailable] or [QuorumliteException.Timeout].
 * After the node is closed, calls throw [QuorumliteException.Closed].
 */
public open class Database internal constructor(internal val native: NativeNode, owner: Node?) : DatabaseVerbs() {
    /** The name of the database, such as `main` or `users/ann`. */
    public val name: String = native.name()

    /** The node that has this database. */
    public val node: Node = owner ?: this as Node

    internal val tracer = Tracer(node, name)
    private val sqlHandle = SqlHandle(native.sqlKey(), native, tracer) { open() }

    internal fun open(): NativeNode {
        if (node.isClosing) throw closedError()
        return native
    }

    /** Like [open], for a call that needs the write lock. */
    private suspend fun openForWrite(): NativeNode = open().also { checkEnclosing(it) }

    // The work runs later, on another thread, so it must not read arguments that the caller can change.
    override suspend fun <T> call(work: suspend (NativeNode) -> T): T = open().let { detachable { work(it) } }

    private suspend fun <T> write(work: suspend (NativeNode) -> T): T = openForWrite().let { detachable { work(it) } }

    /**
     * Runs one write on the cluster and returns when it is committed. Any node accepts writes. A write is
     * retried across leader changes and applied at most once.
     *
     * ```kotlin
     * val id = node.execute("INSERT INTO person(name) VALUES (?)", "ann").lastInsertRowid
     * ```
     *
     * @throws QuorumliteException.Sql if the SQL or its parameters are invalid.
     * @throws QuorumliteException.Constraint if the data violates a constraint.
     * @throws QuorumliteException.Forbidden if the statement needs a [session], as BEGIN and ATTACH do.
     * @throws QuorumliteException.Busy if a transaction held the write lock too long, or the statement exceeds 16
     *   MiB.
     * @throws QuorumliteException.Unavailable if there is no leader or no quorum.
     * @throws QuorumliteException.Timeout if the deadline passed. `maybeApplied` says whether the write may still
     *   be applied. Retrying with the same `key` is safe.
     * @throws QuorumliteException.Config if the key belongs to another write (`CONFIG_KEY_REUSED`), or if this is
     *   called within a transaction that holds the write lock (`CONFIG_DEADLOCK`).
     */
    internal override suspend fun execute(s: Statement, options: WriteOptions): ExecuteResult =
        sqlHandle.execute(s, options, ::executeResult)

    /**
     * Runs several statements as one write, all or nothing, with a result for each.
     *
     * ```kotlin
     * val insert = "INSERT INTO person(name) VALUES (?)"
     * node.executeBatch(listOf(Statement(insert, "ann"), Statement(insert, "bob")))
     * ```
     *
     * @throws QuorumliteException as for [execute]. The message names the statement that failed.
     */
    internal override suspend fun executeBatch(statements: List<Statement>, options: WriteOptions): List<ExecuteResult> =
        sqlHandle.executeBatch(statements, options, ::executeResult)

    /**
     * Runs [sql] once with each of [rows] as its parameters, as one write, all or nothing. The result has the total of
     * the changed rows, the last inserted rowid, and no rows.
     *
     * ```kotlin
     * node.executeMany("INSERT INTO person(name) VALUES (?)", listOf(listOf("ann"), listOf("bob")))
     * ```
     *
     * @param rows each is a `List` of positional parameters, or a `Map` of named ones.
     * @throws QuorumliteException as for [executeBatch].
     */
    internal override suspend fun executeMany(sql: String, rows: Iterable<Any>, options: WriteOptions): ExecuteResult =
        sqlHandle.executeMany(sql, rows, options, ::executeResult)

    /**
     * Queues a write and returns without waiting for its commit. Queued writes are sent in groups but succeed
     * or fail independently. Each is retried until it is applied, exactly once and in call order.
     * [QueuedWrite.await] returns the result; otherwise a failure is only logged.
     *
     * The queue is in memory, so unsent writes are lost if the process dies. [Node.shutdown] drains it for up
     * to 5 seconds.
     *
     * ```kotlin
     * for (name in listOf("ann", "bob")) node.enqueue("INSERT INTO person(name) VALUES (?)", name)
     * node.flush()
     * ```
     *
     * @throws QuorumliteException.Busy if the queue stayed full (16,384 writes or 16 MiB) until the timeout. The
     *   write was not queued.
     */
    internal override suspend fun enqueue(s: Statement, options: WriteOptions): QueuedWrite {
        val statement = statement(s)
        return call { QueuedWrite(it.enqueue(statement, options)) }
    }

    /** The durable outbox of this node's directory. */
    public val outbox: Outbox get() = Outbox { open() }

    /**
     * Runs a query and returns all its rows.
     *
     * ```kotlin
     * for (row in node.query("SELECT id, name FROM person WHERE name = ?", "ann")) {
     *     println(row.long("id"))
     * }
     * ```
     *
     * @throws QuorumliteException.Sql if the SQL or its parameters are invalid.
     * @throws QuorumliteException.Forbidden if the statement writes.
     * @throws QuorumliteException.Busy if the result exceeds 64 MiB. Use [queryStream] instead.
     * @throws QuorumliteException.Unavailable if the consistency level or the staleness limit cannot be met.
     * @throws QuorumliteException.Timeout if the deadline passed.
     */
    internal override suspend fun query(s: Statement, options: ReadOptions): Rows = sqlHandle.query(s, options)

    /**
     * Runs a query and returns its first row, or null if there is none. The query stops at that row.
     *
     * ```kotlin
     * val name: String? = node.queryOne("SELECT * FROM person WHERE id = ?", 1)?.string("name")
     * ```
     *
     * @throws QuorumliteException as for [query].
     */
    internal override suspend fun queryOne(s: Statement, options: ReadOptions): Row? = sqlHandle.queryOne(s, options)

    /**
     * Runs a query and returns the first column of its first row, or null if that is NULL or there is no row.
     * [Row.value] lists the types.
     *
     * ```kotlin
     * val count = node.queryValue<Long>("SELECT count(*) FROM person")
     * ```
     *
     * @throws QuorumliteException.Sql if the value does not fit the type (`SQLITE_MISMATCH`).
     * @throws QuorumliteException as for [query].
     */
    internal override suspend fun <T : Any> queryValue(s: Statement, options: ReadOptions, type: Class<T>): T? =
        queryOne(s, options)?.get(0, type)

    /**
     * Streams a result of any size, keeping a few hundred rows in memory.
     *
     * The flow is cold: each collector runs the query on its own snapshot, until it stops
     * collecting. Avoid long pauses, because SQLite's write-ahead log grows meanwhile.
     *
     * ```kotlin
     * node.queryStream("SELECT name FROM person").collect { row -> println(row.string("name")) }
     * ```
     *
     * @param sql one read-only statement.
     * @throws QuorumliteException.Busy while collecting, if too many streams are open, or this one was idle for too long.
     * @throws QuorumliteException while collecting, as for [query].
     */
    internal override fun queryStream(s: Statement, options: ReadOptions): Flow<Row> = sqlHandle.queryStream(s, options)

    /**
     * A live query: emits its result at once, and again whenever a write on any node has changed it. A slow
     * collector gets only the newest result and never delays writes.
     *
     * The flow is cold: each collector has its own live query, until it stops collecting or the query fails.
     *
     * ```kotlin
     * node.watch("SELECT name FROM person").collect { rows -> println(rows.map { it.string("name") }) }
     * ```
     *
     * @param sql one read-only statement.
     * @throws QuorumliteException.Sql while collecting, if the query is invalid, or becomes invalid after a schema
     *   change.
     * @throws QuorumliteException.Forbidden while collecting, if the statement writes.
     * @throws QuorumliteException.Closed while collecting, if the node closes.
     */
    internal override fun watch(s: Statement): Flow<Rows> {
        val statement = statement(s)
        return batchFlow { openHandle { open().watch(statement, it) } }
    }

    /**
     * Runs [work] in a transaction, commits it, and returns what [work] returned.
     *
     * By default its first statement waits for the write lock, so pass `readOnly` if it only reads. **[work] may run
     * more than once**, after a failover or a conflict in the optimistic mode, so avoid side effects. An exception or a
     * cancellation rolls the transaction back.
     *
     * ```kotlin
     * val balance = node.transaction { tx ->
     *     val left = tx.query("SELECT balance FROM account WHERE id = 1")[0].long(0) - 30
     *     tx.execute("UPDATE account SET balance = ? WHERE id = 1", left)
     *     left
     * }
     * ```
     *
     * @throws QuorumliteException.Conflict if the last attempt also conflicted. Nothing was applied.
     * @throws QuorumliteException.Timeout if the deadline passed. `maybeApplied` says whether the commit may still
     *   be applied.
     * @throws QuorumliteException.AlreadyCommitted if a transaction with this `key` has already committed.
     */
    internal override suspend fun <T> transaction(options: TransactionOptions, work: suspend (Transaction) -> T): T {
        val handle = open()
        // One that only reads may never suspend, and its own calls are too few to yield.
        if (options.readOnly == true) sqlHandle.direct.cooperate() else checkEnclosing(handle)
        return runTransaction(sqlHandle, options, work)
    }

    /**
     * Opens a SQLite connection, in which BEGIN and COMMIT are statements. It suits drivers and tools; in
     * an application, [transaction] is simpler.
     *
     * ```kotlin
     * node.session().use { session ->
     *     session.execute("BEGIN")
     *     session.execute("INSERT INTO person(name) VALUES (?)", "ann")
     *     session.execute("COMMIT")
     * }
     * ```
     */
    internal override fun session(options: SessionOptions): Session = Session(mapErrors { open().session(options) }, tracer)

    /**
     * Runs an SQL script, such as `.dump` output. Without its own BEGIN and COMMIT it is one transaction, whatever
     * its size. [timeout] is per statement; 60 seconds by default.
     *
     * ```kotlin
     * node.executeScript("CREATE TABLE tag(name TEXT); INSERT INTO tag VALUES ('new');")
     * ```
     *
     * @throws QuorumliteException.Sql if the script is invalid or ends inside a transaction.
     * @throws QuorumliteException as for [execute]. The message names the line.
     */
    public suspend fun executeScript(script: String, timeout: Duration? = null): ScriptSummary {
        val checked = text(script, "script")
        val options = writeOptions(timeout)
        return tracer.trace({ script }) { write { it.executeScript(checked, options).toPublic() } }
    }

    /**
     * Runs a script file of any size.
     *
     * @throws QuorumliteException.Unavailable if the file cannot be read (`DISK_ERROR`).
     * @throws QuorumliteException as for [executeScript].
     */
    public suspend fun executeScriptFile(path: String, timeout: Duration? = null): ScriptSummary =
        write { it.executeScriptFile(path(path, "path"), writeOptions(timeout)).toPublic() }

    /**
     * Writes a consistent backup of this database while the node keeps serving. By default it includes every
     * acknowledged write. The file appears only once it is complete and verified.
     *
     * ```kotlin
     * val bytes = node.backup("backup.db", overwrite = true).bytes
     * ```
     *
     * @param progress is called periodically, and must not block. An exception from it aborts the backup.
     * @throws QuorumliteException.Config if the file exists without `overwrite`, or cannot be created.
     * @throws QuorumliteException.Unavailable if the disk is full or has failed (`BACKUP_FAILED`).
     * @throws QuorumliteException.Corruption if the local database is damaged.
     */
    internal override suspend fun backup(path: String, options: BackupOptions, progress: (BackupProgress) -> Unit): BackupSummary =
        runBackup(open().beginBackup(path(path, "path"), options), null, progress)

    /**
     * Writes a backup to a stream, which may block, and is flushed and left open. The backup is first built and
     * verified in the data directory. The output is complete only if this call returns.
     */
    internal override suspend fun backup(to: OutputStream, options: BackupOptions, progress: (BackupProgress) -> Unit): BackupSummary =
        runBackup(open().beginBackup(null, options), to, progress)

    /**
     * Replaces the database on all nodes with the content of an SQLite file. This is one transaction, and
     * each node needs about four times the file's size in free space.
     *
     * ```kotlin
     * node.load("backup.db")
     * ```
     *
     * @param key is that of an encrypted backup. With it, any other file is refused.
     * @throws QuorumliteException.Config if the file is unreadable or damaged, or has another key (`CONFIG_LOAD`).
     * @throws QuorumliteException as for [execute].
     */
    public suspend fun load(path: String, key: String? = null): BackupSummary {
        val handle = openForWrite()
        return cancellable { handle.load(path(path, "path"), key?.let { text(it, "key") }, it) }.toPublic()
    }

    /**
     * Loads an SQLite file from a stream, which may block and is left open. The stream is first
     * copied to the data directory, so a read error changes nothing.
     */
    public suspend fun load(from: InputStream, key: String? = null): BackupSummary {
        val checkedKey = key?.let { text(it, "key") }
        return runUpload(openForWrite().beginLoad(), from, checkedKey)
    }

    /**
     * Creates the feed [name], which records each later change until it is acknowledged. Does nothing if the
     * feed exists with the same definition, so every instance may call it at start.
     *
     * @param tables the tables to report; by default all, including future ones.
     * @param snapshot starts the feed with the existing schema and rows.
     * @param maxBytes the limit on unacknowledged changes; 1 GiB by default. A write that would exceed it fails.
     * @param webhook where the cluster sends the changes. Without it, consume them with [feed].
     * @param databases names or patterns of the databases to follow instead of `main`, including future ones.
     * @param lossy loses the feed and its changes at the limit, instead of failing writes with `BUSY_FEED_FULL`.
     * @throws QuorumliteException.Config if the definition is invalid (`CONFIG_FEED`) or differs from the
     *   existing one (`CONFIG_EXISTS`), or the feed is lost (`CONFIG_FEED_LOST`).
     */
    public suspend fun createFeed(
        name: String,
        tables: List<String>? = null,
        snapshot: Boolean = false,
        maxBytes: Long? = null,
        webhook: Webhook? = null,
        databases: List<String>? = null,
        lossy: Boolean = false,
    ) {
        val checked = text(name, "name")
        val tableNames = tables?.map { text(it, "each name in tables") }
        val limit = maxBytes?.let { bytes(it, "maxBytes") }
        val endpoint = webhook?.toNative()
        val patterns = databases?.map { text(it, "each name in databases") }
        call { it.createFeed(checked, tableNames, snapshot, limit, endpoint, patterns, lossy) }
    }

    /**
     * Opens a consumer of the feed [name], which starts after the last acknowledgement. If another consumer is
     * active, this returns a standby.
     *
     * ```kotlin
     * node.createFeed("audit", tables = listOf("person"))
     * val feed = node.feed("audit")
     * feed.commits().collect { commit ->
     *     println(commit.changes)
     *     feed.ack(commit.position)
     * }
     * ```
     *
     * @throws QuorumliteException.Config if there is no such feed (`CONFIG_FEED_UNKNOWN`), or it has a webhook.
     */
    public suspend fun feed(name: String): Feed = Feed(name, openHandle { open().feed(text(name, "name"), it) })

    /**
     * Applies the pending [migrations] in version order, each atomically and once per cluster, even
     * with concurrent callers. On return, this node sees the new schema.
     *
     * ```kotlin
     * val notes = Migration(1, "notes", "CREATE TABLE note(id INTEGER PRIMARY KEY)")
     * val body = Migration(2, "body", "ALTER TABLE note ADD COLUMN body TEXT")
     * println(node.migrate(listOf(notes, body)).applied)
     * ```
     *
     * @param dryRun runs them in one local transaction and rolls it back.
     * @param timeout for each migration, and for waiting on another caller. By default a migration runs as long
     *   as it makes progress, and the wait ends after 10 minutes.
     * @throws QuorumliteException.Config if the migrations are unreadable, an applied one was changed or removed,
     *   or a new one precedes an applied one.
     * @throws QuorumliteException.Timeout if another caller is still migrating (`TIMEOUT`).
     * @throws QuorumliteException if a migration fails. Earlier ones stay applied, and retrying is safe.
     */
    public suspend fun migrate(
        migrations: List<Migration>,
        dryRun: Boolean = false,
        timeout: Duration? = null,
    ): MigrationReport = applyMigrations(Migrations(migrations), dryRun, timeout)

    /** Applies the migration files in a folder, named like `0001_people.sql`. */
    public suspend fun migrate(folder: String, dryRun: Boolean = false, timeout: Duration? = null): MigrationReport =
        applyMigrations(Migrations(folder), dryRun, timeout)

    private suspend fun applyMigrations(migrations: Migrations, dryRun: Boolean, timeout: Duration?): MigrationReport {
        val seconds = seconds(timeout, "timeout")
        val handle = openForWrite()
        val migrator = mapErrors { handle.migrator(migrations.folder, migrations.list, dryRun, seconds) }
        return runMigrator(migrator, node, migrations)
    }
}
