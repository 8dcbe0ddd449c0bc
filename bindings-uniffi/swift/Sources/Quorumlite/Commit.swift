import Foundation
internal import QuorumliteFFI

/// The changes of one transaction, or a chunk of about 256 KiB of a larger one.
public struct Commit: Sendable, Hashable {
    /// The position in the feed, for `Feed.ack`.
    public let position: UInt64
    /// The log index. Several transactions can share one.
    public let index: UInt64
    /// The commit time by the leader's clock.
    public let time: Date
    /// False if more chunks of this transaction follow.
    public let last: Bool
    /// Whether these are the schema and rows that existed when the feed was created.
    public let snapshot: Bool
    /// The net changes, in an order in which they can be replayed.
    public let changes: [Change]
    /// The database that has changed.
    public let database: String
    /// The name of the token that has made all of the changes; nil for a member and for a snapshot.
    public let writer: String?
}

/// A change to one row, to the schema, or to a whole table. Rows omit virtual generated columns.
public struct Change: Sendable, Hashable {
    /// The kind of change.
    public let op: ChangeOp
    /// The table or view.
    public let table: String
    /// The row before an update or delete.
    public let before: Row?
    /// The row after an insert or update.
    public let after: Row?
    /// The rowid of `before`; nil in a WITHOUT ROWID table.
    public let oldRowid: Int64?
    /// The rowid of `after`; nil in a WITHOUT ROWID table.
    public let newRowid: Int64?
    /// Whether an update changed the primary key, or the rowid of a table without one.
    public let keyChanged: Bool
    /// The statement of a schema change.
    public let sql: String?
}

/// The kind of a `Change`.
public enum ChangeOp: String, Sendable, Hashable, CaseIterable {
    /// A row was inserted.
    case insert
    /// A row was updated.
    case update
    /// A row was deleted.
    case delete
    /// The schema changed: see `Change.sql`.
    case schema
    /// Rows changed that cannot be reported. Read the table again.
    case reset
}

extension Commit {
    init(_ native: QuorumliteFFI.Commit) {
        position = native.position
        index = native.index
        time = native.time
        last = native.last
        snapshot = native.snapshot
        changes = native.changes.map { Change($0) }
        database = native.database
        writer = native.writer
    }
}

extension Change {
    init(_ native: QuorumliteFFI.Change) {
        switch native.op {
        case .insert: op = .insert
        case .update: op = .update
        case .delete: op = .delete
        case .schema: op = .schema
        case .reset: op = .reset
        }
        table = native.table
        before = native.before.map { Row(columns: native.columns, values: $0.map { Value($0) }) }
        after = native.after.map { Row(columns: native.columns, values: $0.map { Value($0) }) }
        oldRowid = native.oldRowid
        newRowid = native.newRowid
        keyChanged = native.keyChanged
        sql = native.sql
    }
}
