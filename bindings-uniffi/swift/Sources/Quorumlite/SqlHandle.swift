internal import QuorumliteFFI

/// The SQL methods of a `Database`, `Transaction` or `Session` (`src/sql.rs`). Only a database has
/// options.
struct SqlHandle: Sendable {
    let direct: Direct
    let tracer: Tracer
    /// Nil in a transaction or session.
    var database: NativeNode?

    /// With `call` as `queryFirst`, the query may stop at its first row.
    @inline(__always)
    func query(
        _ statement: Statement, _ options: ReadOptions? = nil, as call: Request.Call = .query
    ) async throws -> Rows {
        try await tracer.run(statement.sql) {
            try await direct.run(call) {
                $0.put(statement)
                $0.put(options)
            } reading: {
                $0.queried()
            }
        }
    }

    func queryStream(_ statement: Statement, _ options: ReadOptions? = nil) -> RowStream {
        RowStream {
            try await tracer.run(statement.sql) {
                try await direct.run(.queryStream) {
                    $0.put(statement)
                    $0.put(options)
                } reading: {
                    $0.opened()
                }
            }
        }
    }

    @inline(__always)
    func execute(
        _ statement: Statement, _ options: WriteOptions? = nil
    ) async throws -> TransactionResult {
        try await write(statement.sql, .execute) {
            $0.put(statement)
            $0.put(options)
        } reading: {
            $0.executed()
        }
    }

    func executeBatch(
        _ statements: [Statement], _ options: WriteOptions? = nil
    ) async throws -> [TransactionResult] {
        try await write(statements.joinedSQL, .executeBatch) {
            $0.put(count: statements.count)
            for statement in statements { $0.put(statement) }
            $0.put(options)
        } reading: {
            $0.executedBatch()
        }
    }

    func executeMany(
        _ sql: String, _ rows: [Params], _ options: WriteOptions? = nil
    ) async throws -> TransactionResult {
        try await write(sql, .executeMany) {
            $0.put(sql)
            $0.put(count: rows.count)
            for row in rows { $0.put(row) }
            $0.put(options)
        } reading: {
            $0.executed()
        }
    }

    @inline(__always)
    private func write<T>(
        _ sql: @autoclosure () -> String, _ call: Request.Call, _ arguments: Direct.Writer,
        reading read: (inout Reply) -> T
    ) async throws -> T {
        try await tracer.run(sql()) {
            if let database { try checkWrite(database) }
            return try await direct.run(call, arguments, reading: read)
        }
    }
}

// The life of a transaction.
extension SqlHandle {
    /// Begins the first attempt of a transaction in this database.
    func begin(_ options: TransactionOptions) throws -> SqlHandle {
        attempt(try direct.count(.begin) { $0.put(options) })
    }

    func commit() async throws {
        try await tracer.run("COMMIT") {
            try await direct.run(.commitTransaction, reading: { $0.done() })
        }
    }

    /// Runs even after cancellation. Does nothing if the transaction has ended.
    func rollBack() async {
        try? await direct.complete(.rollBackTransaction)
    }

    /// After a conflict, pauses and begins the next attempt. Returns nil if none is allowed.
    func retry() async throws -> SqlHandle? {
        guard try await direct.run(.prepareRetry, reading: { $0.counted() }) == 1 else {
            return nil
        }
        return attempt(try direct.count(.beginAgain))
    }

    /// The log index of the commit; nil before it.
    var commitIndex: UInt64? { try? direct.count(.commitIndex) }

    private func attempt(_ key: UInt64?) -> SqlHandle {
        guard let key else { preconditionFailure(mismatch) }
        return SqlHandle(direct: Direct(key: key, of: nil), tracer: tracer)
    }
}
