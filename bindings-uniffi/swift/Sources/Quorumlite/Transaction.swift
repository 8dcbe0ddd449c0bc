internal import QuorumliteFFI

/// An interactive transaction, passed to the callback of `Database.transaction`.
///
/// By default it holds the write lock from its first statement on (`TransactionMode`). Its writes
/// are visible only to itself until it commits. After a failed statement it continues as in SQLite.
/// Cancelling a statement aborts the transaction.
public final class Transaction: Sendable {
    let native: NativeTransaction
    fileprivate let sqlHandle: SqlHandle

    init(_ native: NativeTransaction, _ hook: StatementHook) {
        self.native = native
        let tracer = Tracer(hook: hook, database: native.database())
        sqlHandle = SqlHandle(key: native.sqlKey(), of: native, tracer)
    }

    /// The name of its database.
    public var database: String { native.database() }

    /// The log index of the commit; nil before it. Keep the transaction to read it afterwards.
    public var index: UInt64? { native.index() }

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
        try await query(sql, params).first
    }

    /// Runs a query and decodes its first row, if there is one: see `Row.decode`.
    ///
    /// - Throws: `DecodingError`, or `QuorumliteError` as for `query`.
    public func queryOne<T: Decodable>(
        _ sql: String, _ params: Params = [], as type: T.Type
    ) async throws -> T? {
        try await query(sql, params).firstRow(as: type)
    }

    /// Runs a query and reads the first column of its first row, as `Row.get` does. Returns nil if
    /// there is no row, or the value is NULL.
    ///
    /// - Throws: `ColumnError`, or `QuorumliteError` as for `query`.
    public func queryValue<T: ValueReadable>(
        _ sql: String, _ params: Params = [], as type: T.Type = T.self
    ) async throws -> T? {
        try await query(sql, params).firstValue(as: type)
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
        TransactionResult(native: try await sqlHandle.execute(Statement(sql, params)))
    }

    /// Runs several statements atomically and returns a result for each.
    ///
    /// - Throws: `QuorumliteError` as for `execute`.
    @discardableResult
    public func executeBatch(_ statements: [Statement]) async throws -> [TransactionResult] {
        try await sqlHandle.executeBatch(statements).map { TransactionResult(native: $0) }
    }

    /// Runs `sql` once with each of `rows` as its parameters, atomically. It takes the write lock.
    /// The result has the total of the changed rows, and no rows.
    ///
    /// - Throws: `QuorumliteError` as for `execute`.
    @discardableResult
    public func executeMany(_ sql: String, _ rows: [Params]) async throws -> TransactionResult {
        TransactionResult(native: try await sqlHandle.executeMany(sql, rows))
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
        let number = try await cancellable { [native] in
            try await native.beginSavepoint(cancellation: $0)
        }
        // Runs even after cancellation, and is awaited so that later statements follow it.
        let end = { @Sendable [native] (keep: Bool) in
            await Task { try await native.endSavepoint(number: number, keep: keep) }.result
        }
        let result: T
        do {
            result = try await body(self)
        } catch {
            // If this fails, the transaction cannot commit.
            _ = await end(false)
            throw error
        }
        if case .failure(let error) = await end(true) { throw QuorumliteError(any: error) }
        return result
    }
}

/// The result of a write in a transaction. In an optimistic one, **each property that you read**
/// must be the same at commit, or the transaction conflicts. Concurrent inserts into one table
/// therefore do not conflict unless they read their rowids.
public struct TransactionResult: Sendable {
    let native: Written

    /// Rows that the statement itself inserted, updated or deleted.
    public var rowsAffected: Int {
        Int(clamping: native.provisional?.rowsAffected() ?? native.result.rowsAffected)
    }
    /// The rowid that the statement last inserted, or 0. Using `last_insert_rowid()` in SQL instead
    /// causes no conflict.
    public var lastInsertRowid: Int64 {
        native.provisional?.lastInsertRowid() ?? native.result.lastInsertRowid
    }
    /// The ID of the statement's transaction in the outbox, once the option `offlineWrites` has
    /// committed it there. The cluster has not confirmed it then.
    public var outboxId: UInt64? { native.provisional?.outboxId() ?? native.result.outboxId }
    /// The rows of a RETURNING clause.
    public var rows: Rows { Rows(native.result.rows) }
}

/// Runs `body` in a transaction and commits, retrying conflicts as `attempts` allows.
func runTransaction<T: Sendable>(
    _ attempts: NativeAttempts,
    _ hook: StatementHook,
    isolation: isolated (any Actor)? = #isolation,
    _ body: (Transaction) async throws -> T
) async throws -> T {
    while true {
        let attempt: NativeTransaction
        do {
            attempt = try attempts.begin()
        } catch {
            throw QuorumliteError(any: error)
        }
        let transaction = Transaction(attempt, hook)
        do {
            let result = try await within(transaction, body)
            try await transaction.sqlHandle.commit()
            return result
        } catch {
            // Runs even after cancellation. A no-op if the commit has ended the transaction.
            _ = await Task { try? await transaction.sqlHandle.rollBack() }.value
            guard case QuorumliteError.conflict(_) = error,
                try await detachable({ try await attempts.prepareRetry(last: attempt) })
            else { throw error }
        }
    }
}
