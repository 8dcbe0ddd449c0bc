import Foundation
internal import QuorumliteFFI

/// A SQLite connection of its own, from `Database.session`: BEGIN, PRAGMAs, temporary tables and
/// ATTACH work.
///
/// A transaction takes the database's write lock at its first write or at BEGIN IMMEDIATE. Other
/// writers wait in order, and fail with `SQLITE_BUSY` after `PRAGMA busy_timeout`. BEGIN CONCURRENT
/// is optimistic, as are all transactions of a device with a token. After a conflict, roll back and
/// retry from BEGIN.
///
/// Statements run one at a time. Cancelling one, or releasing the session, rolls back.
public final class Session: Sendable {
    private let native: NativeSession
    private let sqlHandle: SqlHandle

    init(_ native: NativeSession, _ tracer: Tracer) {
        self.native = native
        sqlHandle = SqlHandle(direct: Direct(key: native.sqlKey(), of: native), tracer: tracer)
    }

    /// Runs any statement; query results are in `rows`. A failed statement usually leaves the
    /// transaction open: check `inTransaction`.
    ///
    /// - Throws: `QuorumliteError`:
    ///   - `sql` if the SQL or its parameters are invalid.
    ///   - `constraint` if the data violates a constraint.
    ///   - `forbidden` if the device's token does not allow the statement.
    ///   - `busy` if the write lock was not free within `PRAGMA busy_timeout` (`SQLITE_BUSY`).
    ///   - `conflict` if another write changed what the transaction read. Roll back and retry.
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

    /// Returns a statement's parameters and columns without running it.
    ///
    /// - Throws: `sql` if the statement does not compile.
    public func describe(_ sql: String) async throws -> StatementInfo {
        StatementInfo(
            try await cancellable { [native] in
                try await native.describe(sql: sql, cancellation: $0)
            })
    }

    /// Whether a transaction is open: after a BEGIN, until it ends.
    public var inTransaction: Bool { native.inTransaction() }
    /// The rowid that this session last inserted, or 0. In an optimistic transaction, reading it
    /// causes a conflict if the rowid differs at commit.
    public var lastInsertRowid: Int64 { native.lastInsertRowid() }
    /// The rows that the last INSERT, UPDATE or DELETE of this session changed.
    public var changes: Int { Int(clamping: native.changes()) }
    /// The total number of rows that this session changed.
    public var totalChanges: Int { Int(clamping: native.totalChanges()) }
    /// A log index that covers every write and read through this node. Pass it as `after` to a
    /// session on any node to see at least that state.
    public var index: UInt64 { native.index() }

    /// Rolls back any open transaction. Idempotent.
    public func close() async throws {
        try await detachable { [native] in try await native.end() }
    }
}

/// Statement metadata, returned by `Session.describe`.
public struct StatementInfo: Sendable, Hashable {
    /// Each parameter's name with its prefix, if it is named.
    public let parameters: [String?]
    /// The result columns; empty if the statement returns no rows.
    public let columns: [ColumnInfo]
    /// Whether the statement leaves the database unchanged.
    public let readOnly: Bool
    /// The unparsed text after the first statement.
    public let tail: String
}

/// A result column. An expression has only a name.
public struct ColumnInfo: Sendable, Hashable {
    /// The column's name in the result.
    public let name: String
    /// The type declared in CREATE TABLE.
    public let declaredType: String?
    /// The column's name in its source table.
    public let origin: String?
    /// The source table.
    public let table: String?
    /// The source database, such as `main`.
    public let database: String?
}

extension StatementInfo {
    init(_ info: QuorumliteFFI.StatementInfo) {
        self.init(
            parameters: info.parameters,
            columns: info.columns.map {
                ColumnInfo(
                    name: $0.name, declaredType: $0.declaredType, origin: $0.origin,
                    table: $0.table,
                    database: $0.database)
            },
            readOnly: info.readOnly,
            tail: info.tail)
    }
}
