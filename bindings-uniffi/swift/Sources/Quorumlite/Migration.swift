import Foundation
internal import QuorumliteFFI

/// One numbered change of the database. With `foreignKeysOff` they are off while it runs, and checked at
/// its end: for rebuilding a table.
public struct Migration: Sendable {
    /// Its position in the order of migrations.
    public let version: UInt64
    /// For people. It is recorded, and must not change.
    public let name: String
    let foreignKeysOff: Bool
    let sql: String?
    let body: (@Sendable (Transaction) async throws -> Void)?

    /// One that runs the statements of a text.
    public init(_ version: UInt64, _ name: String, sql: String, foreignKeysOff: Bool = false) {
        (self.version, self.name, self.foreignKeysOff) = (version, name, foreignKeysOff)
        (self.sql, self.body) = (sql, nil)
    }

    /// One that calls `body` with a transaction, maybe more than once.
    public init(
        _ version: UInt64, _ name: String, foreignKeysOff: Bool = false,
        _ body: @escaping @Sendable (Transaction) async throws -> Void
    ) {
        (self.version, self.name, self.foreignKeysOff) = (version, name, foreignKeysOff)
        self.sql = nil
        self.body = body
    }
}

/// What `Node.migrate` has found and done: versions, in rising order.
public struct MigrationReport: Sendable, Hashable {
    /// Those that this call has applied.
    public let applied: [UInt64]
    /// Those that a dry run has executed and rolled back.
    public let pending: [UInt64]
    /// Those that were applied before, or by somebody else meanwhile.
    public let present: [UInt64]
    /// Those of the database that come after all of this program.
    public let newer: [UInt64]
}

extension Node {
    /// Applies those of `migrations` that the database has not been through, in the order of their
    /// versions, each all or nothing and once in the whole cluster, however many call this at the same
    /// time. When it returns, this node reads the new schema.
    ///
    /// - Parameters:
    ///   - dryRun: Runs all that are pending in one transaction on this node, and rolls it back.
    ///   - timeout: How long to wait for others who migrate, and how long each migration may take; 600
    ///     seconds by default.
    @discardableResult
    public func migrate(
        _ migrations: [Migration], dryRun: Bool = false, timeout: TimeInterval? = nil
    ) async throws -> MigrationReport {
        try await migrate(nil, migrations, dryRun, timeout)
    }

    /// The same with the files of a folder that are called like `0001_people.sql`.
    @discardableResult
    public func migrate(
        folder: String, dryRun: Bool = false, timeout: TimeInterval? = nil
    ) async throws -> MigrationReport {
        try await migrate(folder, [], dryRun, timeout)
    }

    private func migrate(
        _ folder: String?, _ all: [Migration], _ dryRun: Bool, _ timeout: TimeInterval?
    ) async throws -> MigrationReport {
        let list = all.map {
            QuorumliteFFI.Migration(
                version: $0.version, name: $0.name, sql: $0.sql, foreignKeysOff: $0.foreignKeysOff)
        }
        let migrator = try await detachable { [native] in
            try native.migrator(folder: folder, list: list, dryRun: dryRun, timeout: timeout)
        }
        do {
            return try await run(migrator, all)
        } catch {
            // Also in a task that is cancelled.
            await Task { try? await migrator.end() }.value
            throw error
        }
    }
}

private func run(_ migrator: NativeMigrator, _ all: [Migration]) async throws -> MigrationReport {
    while true {
        switch try await endable({ try await migrator.next(cancellation: $0) }) {
        case .done(let applied, let pending, let present, let newer):
            return MigrationReport(
                applied: applied, pending: pending, present: present, newer: newer)
        case .call(let version, let transaction):
            do {
                try await all.first { $0.version == version }?.body?(Transaction(transaction))
            } catch {
                guard case QuorumliteError.conflict(_) = error,
                    try await detachable({ try await migrator.again() })
                else { throw error }
            }
        }
    }
}
