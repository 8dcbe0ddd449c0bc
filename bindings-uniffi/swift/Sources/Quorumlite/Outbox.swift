import Foundation
internal import QuorumliteFFI

extension Database {
    /// The durable outbox of the node's directory, for writes to this database.
    public var outbox: Outbox { Outbox(database: self) }
}

/// Writes that survive restarts and any time offline.
///
/// While the node is open, it sends them in order. Each is applied exactly once, or is listed by
/// `rejected`. On a dial-out replica, reads show the pending writes. Each change causes
/// an `outbox_changed` event.
public struct Outbox: Sendable {
    let database: Database

    /// Adds a write, and returns its ID once it is on this node's disk. Needs no network.
    ///
    /// ```swift
    /// try await node.outbox.add("INSERT INTO person(name) VALUES (?)", ["ann"])
    /// print(try await node.outbox.pending().count)
    /// ```
    ///
    /// - Throws: `QuorumliteError`:
    ///   - As for `execute`, if the write fails on a dial-out replica's own copy, or does not
    ///     compile on a member. Nothing is stored then.
    ///   - `unavailable` if the disk is full or has failed (`DISK_ERROR`).
    @discardableResult
    public func add(_ sql: String, _ params: Params = []) async throws -> UInt64 {
        try await addBatch([Statement(sql, params)])
    }

    /// Like `add`, for several statements that are applied or rejected together.
    ///
    /// - Throws: `QuorumliteError`:
    ///   - `config` if there is no statement (`CONFIG_INVALID`).
    ///   - Other errors as for `add`.
    @discardableResult
    public func addBatch(_ statements: [Statement]) async throws -> UInt64 {
        try await detachable { [database] in
            try await database.native.outboxAdd(statements: statements.map(\.native))
        }
    }

    /// The writes without a known outcome, oldest first. An applied write stays until this node
    /// has its commit.
    ///
    /// - Throws: `unavailable` if the outbox cannot be read (`DISK_ERROR`).
    public func pending() async throws -> [OutboxWrite] {
        try await list(rejected: false)
    }

    /// The rejected writes, oldest first. They stay on disk until they are dismissed.
    ///
    /// - Throws: `unavailable` if the outbox cannot be read (`DISK_ERROR`).
    public func rejected() async throws -> [OutboxWrite] {
        try await list(rejected: true)
    }

    /// Deletes a rejected write, if it exists.
    ///
    /// - Throws: `config` if the write is pending.
    public func dismiss(_ id: UInt64) async throws {
        try await detachable { [database] in try await database.native.outboxDismiss(id: id) }
    }

    /// Replaces a rejected write with a new pending one, and returns its ID. Needs no network.
    ///
    /// The new write sets only the columns in which `wanted` differs from `seen`, and repeats the
    /// additions, inserts and deletes. A write without `rows` runs its SQL again. After an error,
    /// the rejected write stays.
    ///
    /// - Throws: `QuorumliteError`:
    ///   - `config` if no rejected write has this ID (`CONFIG_INVALID`).
    ///   - `conflict` if a row that it updates is gone (`OUTBOX_CONFLICT`).
    ///   - Other errors as for `add`.
    @discardableResult
    public func applyAgain(_ id: UInt64) async throws -> UInt64 {
        try await detachable { [database] in try await database.native.outboxApplyAgain(id: id) }
    }

    /// Waits until every write that is pending now has been applied or rejected.
    ///
    /// - Throws: `timeout` if some are still pending after `timeout` seconds. They stay pending.
    public func flush(timeout: TimeInterval? = nil) async throws {
        try await detachable { [database] in
            try await database.native.outboxFlush(timeout: timeout)
        }
    }

    private func list(rejected: Bool) async throws -> [OutboxWrite] {
        try await detachable { [database] in
            try await database.native.outboxList(rejected: rejected).map { OutboxWrite($0) }
        }
    }
}

/// A pending or rejected write of an `Outbox`.
public struct OutboxWrite: Sendable, Identifiable {
    /// The ID that `Outbox.add` returned. IDs increase, with gaps.
    public let id: UInt64
    /// The name of its database.
    public let database: String
    /// The statements, which are applied atomically.
    public let statements: [Statement]
    /// Why the write was rejected, if it was.
    public let error: QuorumliteError?
    /// When it was added, in milliseconds since 1970 by this node's clock; 0 if 0.3 stored it.
    public let addedAtMs: UInt64
    /// When this node learned of the rejection, in the same unit.
    public let rejectedAtMs: UInt64?
    /// The rows that it changed. Empty while it is pending, on a member, and if 0.4 stored it.
    public let rows: [OutboxRow]

    init(_ native: NativeOutboxWrite) {
        id = native.id()
        database = native.database()
        addedAtMs = native.addedAtMs()
        rejectedAtMs = native.rejectedAtMs()
        rows = native.rows().map { OutboxRow($0) }
        statements = native.statements().map { stored in
            let values = stored.values.map { Value($0) }
            guard let names = stored.names else {
                return Statement(stored.sql, .positional(values))
            }
            return Statement(stored.sql, .named(Dictionary(zip(names, values)) { _, last in last }))
        }
        do {
            try native.check()
            self.error = nil
        } catch let failure {
            self.error = QuorumliteError(any: failure)
        }
    }
}

/// A row that a rejected write changed on the device. An UPDATE has the key and the columns that it
/// assigned.
public struct OutboxRow: Sendable, Hashable {
    /// The name of its table.
    public let table: String
    /// The names of the columns that identify the row.
    public let key: [String]
    /// The row on the device before the write; nil for an insert.
    public let seen: Row?
    /// The row on the device after the write; nil for a delete.
    public let wanted: Row?
    /// The confirmed row when `Outbox.rejected` was called; nil if there was none.
    public let found: Row?

    init(_ native: RejectedRow) {
        table = native.table
        key = native.key
        seen = native.seen.map { Row(columns: native.columns, values: $0.map { Value($0) }) }
        wanted = native.wanted.map { Row(columns: native.columns, values: $0.map { Value($0) }) }
        found = native.found.map { Row(columns: native.columns, values: $0.map { Value($0) }) }
    }
}
