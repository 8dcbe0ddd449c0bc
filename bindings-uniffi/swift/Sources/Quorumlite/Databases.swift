internal import QuorumliteFFI

extension Node {
    /// Returns a handle whose SQL, live queries, feeds, keys, migrations and backups use the database
    /// `name`. Its other methods act on the node. It is cheap, needs no `shutdown`, and works until
    /// the node is shut down. See docs/databases.md.
    ///
    /// - Throws: `config` if there is no such database (`CONFIG_DATABASE_UNKNOWN`).
    public func database(_ name: String) async throws -> Node {
        let handle = try await detachable { [native] in try await native.database(name: name) }
        return Node(handle, parent: parent ?? self)
    }

    /// Creates a database on all nodes, and returns a handle on it, as `database` does.
    ///
    /// - Parameters:
    ///   - name: 1 to 200 bytes that would be a valid relative path, such as `users/ann`.
    ///   - migrations: A folder as for `migrate`. They run in the transaction that creates it.
    /// - Throws: `config` if it exists (`CONFIG_EXISTS`) or the name is invalid
    ///   (`CONFIG_INVALID`), or the error of a migration. Nothing is created then.
    @discardableResult
    public func createDatabase(_ name: String, migrations: String? = nil) async throws -> Node {
        let handle = try await detachable { [native] in
            try await native.createDatabase(name: name, folder: migrations)
        }
        return Node(handle, parent: parent ?? self)
    }

    /// Applies a folder of migrations to all databases that match `pattern`, and returns how many had
    /// pending ones. After a crash or an error, calling this again continues with those that are left.
    ///
    /// - Parameters:
    ///   - pattern: A name in which `*` stands for any text. Such a pattern never matches `main`.
    ///   - migrations: A folder as for `migrate`.
    ///   - progress: Called after each database. An error ends the call.
    /// - Throws: As `migrate`. If a database fails, the others are still migrated, and the error then
    ///   names the first one.
    @discardableResult
    public func migrateDatabases(
        _ pattern: String, migrations: String,
        progress: @Sendable (MigrationProgress) throws -> Void = { _ in }
    ) async throws -> Int {
        let migrator = native.databasesMigrator(pattern: pattern, folder: migrations)
        var migrated = 0
        while let now = try await detachable({ try await migrator.next() }) {
            migrated = Int(now.migrated)
            try progress(MigrationProgress(now))
        }
        return migrated
    }
}
