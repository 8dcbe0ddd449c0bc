internal import QuorumliteFFI

/// What a transaction does about others who write at the same time.
public enum TransactionMode: String, Sendable, Hashable, CaseIterable {
    /// Nobody waits; its commit fails where others came first with something that it should have seen.
    case optimistic
    /// Its first statement waits for a write reservation, which holds back other writes for up to
    /// 250 ms, so that it meets no conflict.
    case immediate
}

/// A transaction that reads, decides and writes: what the closure of `Node.transaction` is given.
///
/// It runs on this node alone, on the state that the database had at its first statement, and sees its
/// own writes; nobody else does, and nobody waits for it. An error of a statement leaves the transaction as
/// it was before. A statement whose task is cancelled ends, and the transaction with it.
public final class Transaction: Sendable {
    private let native: NativeTransaction

    init(_ native: NativeTransaction) {
        self.native = native
    }

    /// The log index of the commit; nil before it. Keep the transaction to read it afterwards.
    public var index: UInt64? { native.index() }

    /// Reads, with what this transaction has written.
    ///
    /// - Throws: `QuorumliteError`, `CancellationError`; so do all others.
    public func query(_ sql: String, _ params: Params = []) async throws -> Rows {
        let statement = Statement(sql, params)
        return Rows(
            try await endable { [native] in
                try await native.query(statement: statement.native, cancellation: $0)
            })
    }

    /// Reads a result of any size, row by row, in a transaction that is `readOnly`. All its streams and
    /// other reads are of one state. Read it before the transaction ends.
    public func queryStream(_ sql: String, _ params: Params = []) -> RowStream {
        let statement = Statement(sql, params)
        return RowStream { [native] in
            try await native.queryStream(statement: statement.native, cancellation: $0)
        }
    }

    /// Writes.
    @discardableResult
    public func execute(_ sql: String, _ params: Params = []) async throws -> TransactionResult {
        let statement = Statement(sql, params)
        return TransactionResult(
            native: try await endable { [native] in
                try await native.execute(statement: statement.native, cancellation: $0)
            })
    }

    /// Writes with several statements, all or none of them, with a result for each.
    @discardableResult
    public func executeBatch(_ statements: [Statement]) async throws -> [TransactionResult] {
        let results = try await endable { [native] in
            try await native.executeBatch(
                statements: statements.map(\.native), cancellation: $0)
        }
        return results.map { TransactionResult(native: $0) }
    }

    /// Runs `body` between a savepoint and its release, and returns what `body` returned. What it throws takes
    /// back all that was written since, and is thrown on; so does a cancelled task. Who catches that goes on
    /// without it. Savepoints nest: one has to end before the next begins beside it.
    @discardableResult
    public func inSavepoint<T: Sendable>(
        isolation: isolated (any Actor)? = #isolation,
        _ body: (Transaction) async throws -> T
    ) async throws -> T {
        let number = try await endable { [native] in
            try await native.beginSavepoint(cancellation: $0)
        }
        // Also in a task that is cancelled, and waited for: what comes next belongs behind it.
        let end = { @Sendable [native] (keep: Bool) in
            await Task { try await native.endSavepoint(number: number, keep: keep) }.result
        }
        let result: T
        do {
            result = try await body(self)
        } catch {
            // Where this fails, the transaction cannot be committed.
            _ = await end(false)
            throw error
        }
        if case .failure(let error) = await end(true) { throw QuorumliteError(any: error) }
        return result
    }
}

/// What one write of a transaction did, as the transaction sees it. **What you read of it** has to be the
/// same when the transaction commits, or that is a conflict. So any number of transactions may insert into
/// one table at once, as long as they do not ask which rowids they got.
public struct TransactionResult: Sendable {
    let native: NativeTransactionResult

    /// Rows that the statement itself inserted, updated or deleted.
    public var rowsAffected: Int { Int(clamping: native.rowsAffected()) }
    /// The rowid of the last row that the statement inserted; 0 where it inserted none. Inside SQL,
    /// `last_insert_rowid()` says the same, and is no reason for a conflict.
    public var lastInsertRowid: Int64 { native.lastInsertRowid() }
    /// The rows of a RETURNING clause.
    public var rows: Rows { Rows(native.rows()) }
}

/// Runs `body` in a transaction and commits it, again after each conflict while `attempts` says so.
func runTransaction<T: Sendable>(
    _ attempts: NativeAttempts,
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
        do {
            let result = try await body(Transaction(attempt))
            _ = try await detachable { try await attempt.commit() }
            return result
        } catch {
            // Also in a task that is cancelled. Harmless where the commit has ended it.
            _ = await Task { try? await attempt.rollback() }.value
            guard case QuorumliteError.conflict(_) = error,
                try await detachable({ try await attempts.again(last: attempt) })
            else { throw error }
        }
    }
}

extension TransactionMode {
    var native: QuorumliteFFI.TransactionMode {
        switch self {
        case .optimistic: .optimistic
        case .immediate: .immediate
        }
    }
}
