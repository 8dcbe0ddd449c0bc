internal import QuorumliteFFI

/// An interactive transaction, passed to the callback of `Database.transaction`.
///
/// By default it holds the write lock from its first statement on (`TransactionMode`). Its writes
/// are visible only to itself until it commits. After a failed statement it continues as in SQLite.
/// Cancelling a statement aborts the transaction.
public final class Transaction: Sendable {
    let sqlHandle: SqlHandle

    init(_ sqlHandle: SqlHandle) { self.sqlHandle = sqlHandle }

    /// That of a migration.
    convenience init(_ native: NativeTransaction, _ hook: StatementHook) {
        let tracer = Tracer(hook: hook, database: native.database())
        self.init(SqlHandle(direct: Direct(key: native.sqlKey(), of: native), tracer: tracer))
    }

    /// The name of its database.
    public var database: String { sqlHandle.tracer.database }

    /// The log index of the commit; nil before it. Keep the transaction to read it afterwards.
    public var index: UInt64? { sqlHandle.commitIndex }

    /// Runs a query that sees this transaction's writes.
    ///
    /// - Throws: `QuorumliteError`:
    ///   - `sql` if the SQL or its parameters are invalid.
    ///   - `forbidden` if the statement writes.
    ///   - `busy` if the transaction exceeded its idle or total timeout.
    public func query(_ sql: String, _ params: Params = []) async throws -> Rows {
        try await sqlHandle.query(Statement(sql, params))
    }

    /// Runs a query and decodes all its rows: see `Row.decode`.
    ///
    /// - Throws: `DecodingError`, or `QuorumliteError` as for the query that returns `Rows`.
    public func query<T: Decodable>(
        _ sql: String, _ params: Params = [], as type: T.Type
    ) async throws -> [T] {
        try await query(sql, params).decode(type)
    }

    /// Runs a query and returns its first row, or nil if there is none.
    ///
    /// - Throws: `QuorumliteError` as for `query`.
    public func queryOne(_ sql: String, _ params: Params = []) async throws -> Row? {
        try await queryFirst(sql, params).first
    }

    /// Runs a query and decodes its first row, if there is one: see `Row.decode`.
    ///
    /// - Throws: `DecodingError`, or `QuorumliteError` as for `query`.
    public func queryOne<T: Decodable>(
        _ sql: String, _ params: Params = [], as type: T.Type
    ) async throws -> T? {
        try await queryFirst(sql, params).firstRow(as: type)
    }

    /// Runs a query and reads the first column of its first row, as `Row.get` does. Returns nil if
    /// there is no row, or the value is NULL.
    ///
    /// - Throws: `ColumnError`, or `QuorumliteError` as for `query`.
    public func queryValue<T: ValueReadable>(
        _ sql: String, _ params: Params = [], as type: T.Type = T.self
    ) async throws -> T? {
        try await queryFirst(sql, params).firstValue(as: type)
    }

    private func queryFirst(_ sql: String, _ params: Params) async throws -> Rows {
        try await sqlHandle.query(Statement(sql, params), as: .queryFirst)
    }

    /// Streams a result of any size. Read it before the transaction ends.
    ///
    /// The iteration throws `QuorumliteError` as for `query`.
    public func queryStream(_ sql: String, _ params: Params = []) -> RowStream {
        sqlHandle.queryStream(Statement(sql, params))
    }

    /// Runs a write.
    ///
    /// - Throws: `QuorumliteError`:
    ///   - `sql` if the SQL or its parameters are invalid.
    ///   - `constraint` if the data violates a constraint.
    ///   - `forbidden` if the statement needs a session, as BEGIN and ATTACH do.
    ///   - `busy` if the write lock was not free in time, or the transaction took too long.
    @discardableResult
    public func execute(_ sql: String, _ params: Params = []) async throws -> TransactionResult {
        try await sqlHandle.execute(Statement(sql, params))
    }

    /// Runs several statements atomically and returns a result for each.
    ///
    /// - Throws: `QuorumliteError` as for `execute`.
    @discardableResult
    public func executeBatch(_ statements: [Statement]) async throws -> [TransactionResult] {
        try await sqlHandle.executeBatch(statements)
    }

    /// Runs `sql` once with each of `rows` as its parameters, atomically. It takes the write lock.
    /// The result has the total of the changed rows, and no rows.
    ///
    /// - Throws: `QuorumliteError` as for `execute`.
    @discardableResult
    public func executeMany(_ sql: String, _ rows: [Params]) async throws -> TransactionResult {
        try await sqlHandle.executeMany(sql, rows)
    }

    /// Runs `body` in a savepoint and returns its result. An error or cancellation rolls back to
    /// the savepoint and is rethrown; catch it to continue the transaction. Savepoints may nest but
    /// must not run concurrently.
    ///
    /// - Throws: `config` if savepoints overlap instead of nesting (`CONFIG_INVALID`).
    @discardableResult
    public func inSavepoint<T: Sendable>(
        isolation: isolated (any Actor)? = #isolation,
        _ body: (Transaction) async throws -> T
    ) async throws -> T {
        let number = try await beginSavepoint()
        let result: T
        do {
            result = try await body(self)
        } catch {
            // If this fails, the transaction cannot commit.
            try? await endSavepoint(number, keep: false)
            throw error
        }
        try await endSavepoint(number, keep: true)
        return result
    }

    private func beginSavepoint() async throws -> UInt64 {
        try await sqlHandle.direct.run(.beginSavepoint, reading: { $0.counted() })
    }

    /// Runs even after cancellation, so that later statements follow it.
    private func endSavepoint(_ number: UInt64, keep: Bool) async throws {
        try await sqlHandle.direct.complete(.endSavepoint) {
            $0.put(number: number)
            $0.put(keep)
        }
    }
}

/// The result of a write in a transaction. In an optimistic one, **each property that you read**
/// must be the same at commit, or the transaction conflicts. Concurrent inserts into one table
/// therefore do not conflict unless they read their rowids.
public struct TransactionResult: Sendable {
    let result: ExecuteResult
    let provisional: NativeTransactionResult?

    /// Rows that the statement itself inserted, updated or deleted.
    public var rowsAffected: Int {
        provisional.map { Int(clamping: $0.rowsAffected()) } ?? result.rowsAffected
    }
    /// The rowid that the statement last inserted, or 0. Using `last_insert_rowid()` in SQL instead
    /// causes no conflict.
    public var lastInsertRowid: Int64 { provisional?.lastInsertRowid() ?? result.lastInsertRowid }
    /// The ID of the statement's transaction in the outbox, once the option `offlineWrites` has
    /// committed it there. The cluster has not confirmed it then.
    public var outboxId: UInt64? { provisional?.outboxId() ?? result.outboxId }
    /// The rows of a RETURNING clause.
    public var rows: Rows { result.rows }
}

/// Runs `body` in a transaction of `database` and commits, retrying conflicts as `options` allow.
func runTransaction<T: Sendable>(
    in database: SqlHandle,
    _ options: TransactionOptions,
    isolation: isolated (any Actor)? = #isolation,
    _ body: (Transaction) async throws -> T
) async throws -> T {
    // This may be the last reference to the node.
    defer { withExtendedLifetime(database) {} }
    var attempt = try database.begin(options)
    while true {
        do {
            let transaction = Transaction(attempt)
            // One that only reads never has the write lock, so no write can wait for it.
            let result =
                if options.readOnly == true {
                    try await body(transaction)
                } else {
                    try await within(transaction, body)
                }
            try await attempt.commit()
            return result
        } catch {
            await attempt.rollBack()
            guard case QuorumliteError.conflict(_) = error, let next = try await attempt.retry()
            else { throw error }
            attempt = next
        }
    }
}
