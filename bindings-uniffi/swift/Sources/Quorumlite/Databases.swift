internal import QuorumliteFFI

extension Node {
    /// Returns the database `name`, which works until the node is shut down. See docs/guides/databases.md.
    ///
    /// ```swift
    /// try await node.createDatabase("users/ann")
    /// let ann = try await node.database("users/ann")
    /// try await ann.execute("CREATE TABLE note(text TEXT)")
    /// ```
    ///
    /// - Throws: `config` if there is no such database (`CONFIG_DATABASE_UNKNOWN`).
    public func database(_ name: String) async throws -> Database {
        let handle = try await detachable { [native] in try await native.database(name: name) }
        return Database(handle, parent: self)
    }

    /// Creates a database on all nodes, and returns it.
    ///
    /// - Parameters:
    ///   - name: 1 to 200 bytes that would be a valid relative path, such as `users/ann`.
    ///   - migrations: They run in the transaction that creates it.
    /// - Throws: `config` if it exists (`CONFIG_EXISTS`) or the name is invalid
    ///   (`CONFIG_INVALID`), or the error of a migration. Nothing is created then.
    @discardableResult
    public func createDatabase(
        _ name: String, migrations: [Migration] = []
    ) async throws -> Database {
        try await create(name, nil, migrations)
    }

    /// Creates a database with the migration files in a folder, named like `0001_people.sql`.
    @discardableResult
    public func createDatabase(_ name: String, migrations folder: String) async throws -> Database {
        try await create(name, folder, [])
    }

    /// Applies migrations to all databases that match `pattern`, and returns how many had pending
    /// ones. After a crash or an error, calling this again continues with those that are left.
    ///
    /// - Parameters:
    ///   - pattern: A name in which `*` stands for any text. Such a pattern never matches `main`.
    ///   - migrations: As for `migrate`. A callback finds the name in `Transaction.database`.
    ///   - progress: Called after each database. An error ends the call.
    /// - Throws: As `migrate`. If a database fails, the others are still migrated. The message then
    ///   names the first one, and has the text of its error.
    @discardableResult
    public func migrateDatabases(
        _ pattern: String, migrations: [Migration],
        progress: @Sendable (MigrationProgress) throws -> Void = { _ in }
    ) async throws -> Int {
        try await migrateMatching(pattern, nil, migrations, progress)
    }

    /// Applies the migration files in a folder to all databases that match `pattern`.
    @discardableResult
    public func migrateDatabases(
        _ pattern: String, migrations folder: String,
        progress: @Sendable (MigrationProgress) throws -> Void = { _ in }
    ) async throws -> Int {
        try await migrateMatching(pattern, folder, [], progress)
    }

    private func create(
        _ name: String, _ folder: String?, _ all: [Migration]
    ) async throws -> Database {
        let migrator = native.databaseCreator(name: name, folder: folder, list: all.map(\.native))
        try await runMigrator(migrator, all)
        return try await database(name)
    }

    private func migrateMatching(
        _ pattern: String, _ folder: String?, _ all: [Migration],
        _ progress: (MigrationProgress) throws -> Void
    ) async throws -> Int {
        let migrator = native.databasesMigrator(
            pattern: pattern, folder: folder, list: all.map(\.native))
        var migrated = 0
        try await runMigrator(migrator, all) { now in
            migrated = Int(now.migrated)
            try progress(now)
        }
        return migrated
    }
}
