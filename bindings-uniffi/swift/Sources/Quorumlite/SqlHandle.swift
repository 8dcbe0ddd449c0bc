internal import QuorumliteFFI

/// The SQL methods of a `Database`, `Transaction` or `Session` (`src/sql.rs`). Only a database uses
/// the options.
final class SqlHandle: Sendable {
    private let key: UInt64
    // The key is valid only while this is alive.
    private let native: any Sendable
    private let database: NativeNode?
    private let tracer: Tracer

    init(key: UInt64, of native: any Sendable, _ tracer: Tracer) {
        self.key = key
        self.native = native
        database = native as? NativeNode
        self.tracer = tracer
    }

    func query(_ statement: Statement, _ options: ReadOptions = .init()) async throws -> Rows {
        let reply = try await tracer.run(statement.sql) {
            try await send(.query(statement: statement.native, options: options))
        }
        guard case .queried(let rows) = reply else { preconditionFailure(mismatch) }
        return Rows(rows)
    }

    func queryStream(_ statement: Statement, _ options: ReadOptions = .init()) -> RowStream {
        RowStream { [self] in
            let reply = try await self.tracer.run(statement.sql) {
                try await self.send(.queryStream(statement: statement.native, options: options))
            }
            guard case .opened(let stream) = reply else { preconditionFailure(mismatch) }
            return stream
        }
    }

    func execute(_ statement: Statement, _ options: WriteOptions = .init()) async throws -> Written
    {
        try await write(statement.sql, .execute(statement: statement.native, options: options))[0]
    }

    func executeBatch(
        _ statements: [Statement], _ options: WriteOptions = .init()
    ) async throws -> [Written] {
        let call = SqlCall.executeBatch(statements: statements.map(\.native), options: options)
        return try await write(statements.joinedSQL, call)
    }

    func executeMany(
        _ sql: String, _ rows: [Params], _ options: WriteOptions = .init()
    ) async throws -> Written {
        try await write(sql, .executeMany(sql: sql, rows: rows.map(\.native), options: options))[0]
    }

    func commit() async throws {
        _ = try await write("COMMIT", .commitTransaction)
    }

    /// Does nothing if the transaction has ended.
    func rollBack() async throws {
        _ = try await send(.rollBackTransaction)
    }

    private func write(_ sql: @autoclosure () -> String, _ call: SqlCall) async throws -> [Written]
    {
        let reply: SqlReply = try await tracer.run(sql()) {
            if let database { try checkWrite(database) }
            return try await send(call)
        }
        guard case .executed(let results) = reply else { preconditionFailure(mismatch) }
        return results
    }

    /// Suspends only if the call has to wait.
    private func send(_ call: SqlCall) async throws -> SqlReply {
        try Task.checkCancellation()
        let started = try mapErrors {
            try withExtendedLifetime(native) { try startSql(key: key, call: call) }
        }
        switch started {
        case .finished(let reply): return reply
        case .pending(let pending):
            return try await detachable(
                onCancel: { pending.cancel() },
                { [native] in
                    // A write outlives its cancelled caller, and must keep the node open.
                    defer { withExtendedLifetime(native) {} }
                    return try await pending.reply()
                })
        }
    }
}

private let mismatch = "the native library is of another version"
