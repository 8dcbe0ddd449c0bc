package io.quorumlite.sqldelight

import app.cash.sqldelight.Query
import app.cash.sqldelight.Transacter
import app.cash.sqldelight.TransacterImpl
import app.cash.sqldelight.db.AfterVersion
import app.cash.sqldelight.db.QueryResult
import app.cash.sqldelight.db.SqlCursor
import app.cash.sqldelight.db.SqlDriver
import app.cash.sqldelight.db.SqlPreparedStatement
import app.cash.sqldelight.db.SqlSchema
import io.quorumlite.Database
import io.quorumlite.Node
import io.quorumlite.TransactionMode
import io.quorumlite.blocking.Connection
import io.quorumlite.blocking.Cursor

/**
 * A synchronous SQLDelight driver, whose queries notify their listeners of writes on any node. It is
 * thread-safe, and its calls throw [io.quorumlite.QuorumliteException].
 *
 * ```
 * val driver = QuorumliteSqlDriver("quorumlite:data/app")
 * driver.migrate(AppDatabase.Schema)
 * val app = AppDatabase(driver)
 * ```
 */
public class QuorumliteSqlDriver private constructor(
    private val pool: ConnectionPool,
    private val transactionMode: TransactionMode,
) : SqlDriver {
    private val listeners = Listeners(pool.database)
    private val transactions = ThreadLocal<Transaction?>()

    /**
     * Opens `quorumlite:DIR?options` or `quorumlite::memory:`.
     *
     * @param transactionMode by default a transaction takes the write lock at once, as on Android.
     */
    public constructor(url: String, transactionMode: TransactionMode = TransactionMode.IMMEDIATE) :
        this(ConnectionPool(url), transactionMode)

    /** Uses [database], whose node the application closes after this driver. */
    public constructor(database: Database, transactionMode: TransactionMode = TransactionMode.IMMEDIATE) :
        this(ConnectionPool(database), transactionMode)

    /** The database, for the native API. It is valid until [close]. */
    public val database: Database get() = pool.database

    /** The node of [database], for its status and locks. */
    public val node: Node get() = database.node

    /**
     * Creates or upgrades the tables in one transaction, and stores the version in `user_version`. If
     * several nodes call this, only one migrates. A database at this or a later version is only read.
     */
    public fun migrate(schema: SqlSchema<QueryResult.Value<Unit>>, vararg callbacks: AfterVersion) {
        if (version() >= schema.version) return
        val locking =
            object : SqlDriver by this {
                override fun newTransaction() = begin(TransactionMode.IMMEDIATE)
            }
        object : TransacterImpl(locking) {}.transaction {
            val version = version()
            if (version >= schema.version) return@transaction
            if (version == 0L) schema.create(locking) else schema.migrate(locking, version, schema.version, *callbacks)
            execute(null, "PRAGMA user_version = ${schema.version}", 0)
        }
    }

    override fun execute(
        identifier: Int?,
        sql: String,
        parameters: Int,
        binders: (SqlPreparedStatement.() -> Unit)?,
    ): QueryResult<Long> = run(sql, parameters, binders) { QueryResult.Value(it.rowsAffected) }

    override fun <R> executeQuery(
        identifier: Int?,
        sql: String,
        mapper: (SqlCursor) -> QueryResult<R>,
        parameters: Int,
        binders: (SqlPreparedStatement.() -> Unit)?,
    ): QueryResult<R> = run(sql, parameters, binders) { mapper(DriverCursor(it)) }

    override fun newTransaction(): QueryResult<Transacter.Transaction> = begin(transactionMode)

    override fun currentTransaction(): Transacter.Transaction? = transactions.get()

    override fun addListener(vararg queryKeys: String, listener: Query.Listener): Unit = listeners.add(queryKeys, listener)

    override fun removeListener(vararg queryKeys: String, listener: Query.Listener): Unit = listeners.remove(queryKeys, listener)

    override fun notifyListeners(vararg queryKeys: String): Unit = listeners.notify(queryKeys)

    /** Rolls back open transactions and closes all connections. Idempotent. */
    override fun close() {
        listeners.close()
        pool.close()
    }

    private fun version(): Long =
        run("PRAGMA user_version", 0, null) {
            it.next()
            it.getLong(0)
        }

    private fun <R> run(sql: String, count: Int, binders: (SqlPreparedStatement.() -> Unit)?, read: (Cursor) -> R): R {
        val params = Parameters(count).apply { binders?.invoke(this) }.values
        transactions.get()?.let { return it.connection.execute(sql, params).use(read) }
        val connection = pool.acquire()
        try {
            val cursor = connection.execute(sql, params)
            return cursor.use(read).also { cursor.changedSetting?.let { name -> pool.share(name, sql) } }
        } finally {
            pool.release(connection)
        }
    }

    private fun begin(mode: TransactionMode): QueryResult<Transacter.Transaction> {
        val enclosing = transactions.get()
        val connection = enclosing?.connection ?: pool.acquire()
        if (enclosing == null) {
            try {
                connection.execute(if (mode == TransactionMode.OPTIMISTIC) "BEGIN CONCURRENT" else "BEGIN $mode").close()
            } catch (e: Throwable) {
                pool.release(connection)
                throw e
            }
        }
        return QueryResult.Value(Transaction(enclosing, connection).also(transactions::set))
    }

    private inner class Transaction(
        override val enclosingTransaction: Transaction?,
        val connection: Connection,
    ) : Transacter.Transaction() {
        override fun endTransaction(successful: Boolean): QueryResult<Unit> {
            transactions.set(enclosingTransaction)
            if (enclosingTransaction != null) return QueryResult.Unit
            try {
                if (successful) connection.execute("COMMIT").close()
            } finally {
                pool.release(connection)
            }
            return QueryResult.Unit
        }
    }
}
