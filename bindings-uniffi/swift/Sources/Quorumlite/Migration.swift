import Foundation
internal import QuorumliteFFI

/// A versioned database change. With `foreignKeysOff`, foreign keys are off while it runs, and
/// checked only at the end.
public struct Migration: Sendable {
    /// Its position in the order of migrations.
    public let version: UInt64
    /// A descriptive name. It is recorded and must not change.
    public let name: String
    let foreignKeysOff: Bool
    let sql: String?
    let body: (@Sendable (Transaction) async throws -> Void)?

    /// A migration that runs an SQL script.
    public init(_ version: UInt64, _ name: String, sql: String, foreignKeysOff: Bool = false) {
        (self.version, self.name, self.foreignKeysOff) = (version, name, foreignKeysOff)
        (self.sql, self.body) = (sql, nil)
    }

    /// A migration that runs `body` in a transaction, possibly more than once.
    public init(
        _ version: UInt64, _ name: String, foreignKeysOff: Bool = false,
        _ body: @escaping @Sendable (Transaction) async throws -> Void
    ) {
        (self.version, self.name, self.foreignKeysOff) = (version, name, foreignKeysOff)
        self.sql = nil
        self.body = body
    }

    var native: QuorumliteFFI.Migration {
        .init(version: version, name: name, sql: sql, foreignKeysOff: foreignKeysOff)
    }
}

/// The result of `Database.migrate`: lists of versions in ascending order.
public struct MigrationReport: Sendable, Hashable {
    /// Applied by this call.
    public let applied: [UInt64]
    /// Executed and rolled back by a dry run.
    public let pending: [UInt64]
    /// Applied earlier, or concurrently by another caller.
    public let present: [UInt64]
    /// In the database, and newer than all of this program's migrations.
    public let newer: [UInt64]
}

extension Database {
    /// Applies the pending `migrations` in version order, each atomically and once per cluster,
    /// even with concurrent callers. On return, this node sees the new schema.
    ///
    /// ```swift
    /// try await node.migrate([
    ///     Migration(1, "notes", sql: "CREATE TABLE note(id INTEGER PRIMARY KEY)"),
    ///     Migration(2, "body", sql: "ALTER TABLE note ADD COLUMN body TEXT"),
    /// ])
    /// ```
    ///
    /// - Parameters:
    ///   - dryRun: Runs them in one local transaction and rolls it back.
    ///   - timeout: For each migration, and for waiting on another caller. By default a migration
    ///     runs as long as it makes progress, and the wait ends after 10 minutes.
    /// - Throws: `QuorumliteError`:
    ///   - `config` if the migrations are unreadable, an applied one was changed or removed, or a
    ///     new one precedes an applied one.
    ///   - `timeout` if another caller is still migrating (`TIMEOUT`).
    ///   - Other errors if a migration fails. Earlier ones stay applied, and retrying is safe.
    @discardableResult
    public func migrate(
        _ migrations: [Migration], dryRun: Bool = false, timeout: TimeInterval? = nil
    ) async throws -> MigrationReport {
        try await migrate(nil, migrations, dryRun, timeout)
    }

    /// Applies the migration files in a folder, named like `0001_people.sql`.
    @discardableResult
    public func migrate(
        folder: String, dryRun: Bool = false, timeout: TimeInterval? = nil
    ) async throws -> MigrationReport {
        try await migrate(folder, [], dryRun, timeout)
    }

    private func migrate(
        _ folder: String?, _ all: [Migration], _ dryRun: Bool, _ timeout: TimeInterval?
    ) async throws -> MigrationReport {
        try checkWrite(native)
        let migrator = try mapErrors {
            try native.migrator(
                folder: folder, list: all.map(\.native), dryRun: dryRun, timeout: timeout)
        }
        return try await runMigrator(migrator, all)
    }

    /// Runs `migrator` to its end. The callbacks are those of `all`.
    @discardableResult
    func runMigrator(
        _ migrator: NativeMigrator, _ all: [Migration],
        progress: (MigrationProgress) throws -> Void = { _ in }
    ) async throws -> MigrationReport {
        var raised: (any Error)?
        do {
            while true {
                let reported = raised
                let failure: MigrationFailure? = reported.map { failureOf($0) }
                raised = nil
                let step: MigrationStep = try await cancellable {
                    try await migrator.next(failure: failure, cancellation: $0)
                }
                switch step {
                case .rethrow:
                    if let reported { throw reported }
                case .done(let applied, let pending, let present, let newer):
                    return MigrationReport(
                        applied: applied, pending: pending, present: present, newer: newer)
                case .progress(let now):
                    try progress(MigrationProgress(now))
                case .call(let version, let transaction):
                    let migration = all.first { $0.version == version }
                    raised = await call(migration, in: Transaction(transaction, tracer.hook))
                }
            }
        } catch {
            // A new task, so that this runs even after cancellation.
            await Task { try? await migrator.end() }.value
            throw error
        }
    }
}

/// Runs a migration's callback, and returns its error.
private func call(_ migration: Migration?, in transaction: Transaction) async -> (any Error)? {
    do {
        try await within(transaction) { try await migration?.body?($0) }
        return nil
    } catch {
        return error
    }
}

private func failureOf(_ error: any Error) -> MigrationFailure {
    let isConflict = if case QuorumliteError.conflict = error { true } else { false }
    return MigrationFailure(message: String(describing: error), isConflict: isConflict)
}
