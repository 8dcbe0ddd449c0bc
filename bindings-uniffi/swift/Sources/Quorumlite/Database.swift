import Foundation
internal import QuorumliteFFI

/// One of a node's SQLite databases, from `Node.database`. A `Node` is also its own database `main`.
/// It is cheap to get one for each request, it needs no `shutdown`, and any number of tasks may
/// share it. In a file that also imports GRDB, its name is `Quorumlite.Database`.
///
/// A cancelled call throws `CancellationError` immediately, and a read stops. A write that is
/// cancelled or times out **may still be applied**. Durations are in seconds, and timeouts default
/// to `Config.timeout`.
///
/// Each method lists the cases of `QuorumliteError` that are specific to it. Any call that needs
/// the cluster may throw `unavailable` or `timeout`, and calls after `Node.shutdown` throw `closed`.
public class Database: @unchecked Sendable {
    // Only constants are allowed here and in `Node`: the compiler cannot check a class with a
    // subclass for `Sendable`.
    let native: NativeNode
    let tracer: Tracer
    private let sqlHandle: SqlHandle
    // Nil in a `Node`. Deallocating the parent would close the node.
    private let parent: Node?

    init(_ native: NativeNode, parent: Node?) {
        self.native = native
        self.parent = parent
        let tracer = Tracer(hook: parent?.tracer.hook ?? StatementHook(), database: native.name())
        self.tracer = tracer
        let direct = Direct(key: native.sqlKey(), of: native)
        sqlHandle = SqlHandle(direct: direct, tracer: tracer, database: native)
    }

    /// The name of the database, such as `main` or `users/ann`.
    public var name: String { tracer.database }

    /// The node that has this database.
    public var node: Node { parent ?? self as! Node }

    /// Runs one write on the cluster and returns when it is committed. Any node accepts writes. A
    /// write is retried across leader changes until the timeout, and applied at most once.
    ///
    /// ```swift
    /// let result = try await node.execute("INSERT INTO person(name) VALUES (?)", ["ann"])
    /// print(result.rowsAffected, result.lastInsertRowid)
    /// ```
    ///
    /// - Throws: `QuorumliteError`:
    ///   - `sql` if the SQL or its parameters are invalid.
    ///   - `constraint` if the data violates a constraint.
    ///   - `forbidden` if the statement needs a session, as BEGIN and ATTACH do.
    ///   - `busy` if a transaction held the write lock too long, or the statement exceeds 16 MiB.
    ///   - `unavailable` if there is no leader or no quorum.
    ///   - `timeout` if the deadline passed. `maybeApplied` says whether the write may still be
    ///     applied. Retrying with the same `key` is safe.
    ///   - `config` if the key belongs to another write (`CONFIG_KEY_REUSED`), or if this is called
    ///     within a transaction that holds the write lock (`CONFIG_DEADLOCK`).
    @discardableResult
    func execute(_ statement: Statement, options: WriteOptions) async throws -> ExecuteResult {
        try await sqlHandle.execute(statement, options).result
    }

    /// Runs several statements as one atomic write, with a result for each.
    ///
    /// ```swift
    /// let insert = "INSERT INTO person(name) VALUES (?)"
    /// try await node.executeBatch([Statement(insert, ["ann"]), Statement(insert, ["bob"])])
    /// ```
    ///
    /// - Throws: `QuorumliteError` as for `execute`. The message names the statement that failed.
    @discardableResult
    func executeBatch(
        _ statements: [Statement], options: WriteOptions
    ) async throws -> [ExecuteResult] {
        try await sqlHandle.executeBatch(statements, options).map(\.result)
    }

    /// Runs `sql` once with each of `rows` as its parameters, as one atomic write. The result has
    /// the total of the changed rows, the last inserted rowid, and no rows.
    ///
    /// ```swift
    /// try await node.executeMany("INSERT INTO person(name) VALUES (?)", [["ann"], ["bob"]])
    /// ```
    ///
    /// - Throws: `QuorumliteError` as for `executeBatch`.
    @discardableResult
    func executeMany(
        _ sql: String, _ rows: [Params], options: WriteOptions
    ) async throws -> ExecuteResult {
        try await sqlHandle.executeMany(sql, rows, options).result
    }

    /// Queues a write and returns without waiting for its commit. Queued writes are sent in groups
    /// but succeed or fail independently. Each is retried until it is applied, exactly once and in
    /// call order. `QueuedWrite.wait` returns the result; otherwise a failure is only logged.
    ///
    /// The queue is in memory, so unsent writes are lost if the process dies. `shutdown` drains it
    /// for up to 5 seconds.
    ///
    /// ```swift
    /// for name in ["ann", "bob"] {
    ///     try await node.enqueue("INSERT INTO person(name) VALUES (?)", [name])
    /// }
    /// try await node.flush()
    /// ```
    ///
    /// - Throws: `busy` if the queue stayed full (16,384 writes or 16 MiB) until the timeout. The
    ///   write was not queued.
    @discardableResult
    func enqueue(_ statement: Statement, options: WriteOptions) async throws -> QueuedWrite {
        QueuedWrite(
            native: try await detachable { [native] in
                try await native.enqueue(statement: statement.native, options: options)
            })
    }

    /// Runs a query and returns all its rows. Cancellation stops the read, here or on the leader.
    ///
    /// ```swift
    /// for row in try await node.query("SELECT id FROM person WHERE name = ?", ["ann"]) {
    ///     print(try row.get("id", as: Int.self))
    /// }
    /// ```
    ///
    /// - Throws: `QuorumliteError`:
    ///   - `sql` if the SQL or its parameters are invalid.
    ///   - `forbidden` if the statement writes.
    ///   - `busy` if the result exceeds 64 MiB. Use `queryStream` instead.
    ///   - `unavailable` if the consistency level or the staleness limit cannot be met.
    ///   - `timeout` if the deadline passed.
    func query(_ statement: Statement, options: ReadOptions) async throws -> Rows {
        try await sqlHandle.query(statement, options)
    }

    /// Runs a query and decodes all its rows: see `Row.decode`.
    ///
    /// ```swift
    /// struct Person: Decodable { let name: String }
    /// print(try await node.query("SELECT name FROM person", as: Person.self))
    /// ```
    ///
    /// - Throws: `DecodingError`, or `QuorumliteError` as for the query that returns `Rows`.
    func query<T: Decodable>(
        _ statement: Statement, as type: T.Type, options: ReadOptions
    ) async throws -> [T] {
        try await query(statement, options: options).decode(type)
    }

    /// Runs a query and returns its first row, or nil if there is none. The query stops at that
    /// row.
    ///
    /// ```swift
    /// if let row = try await node.queryOne("SELECT name FROM person WHERE id = ?", [1]) {
    ///     print(row[0])
    /// }
    /// ```
    ///
    /// - Throws: `QuorumliteError` as for `query`.
    func queryOne(_ statement: Statement, options: ReadOptions) async throws -> Row? {
        try await sqlHandle.query(statement, options, as: .queryFirst).first
    }

    /// Runs a query and decodes its first row, if there is one: see `Row.decode`.
    ///
    /// - Throws: `DecodingError`, or `QuorumliteError` as for `query`.
    func queryOne<T: Decodable>(
        _ statement: Statement, as type: T.Type, options: ReadOptions
    ) async throws -> T? {
        try await sqlHandle.query(statement, options, as: .queryFirst).firstRow(as: type)
    }

    /// Runs a query and reads the first column of its first row, as `Row.get` does. Returns nil if
    /// there is no row, or the value is NULL.
    ///
    /// ```swift
    /// print(try await node.queryValue("SELECT count(*) FROM person", as: Int.self) ?? 0)
    /// ```
    ///
    /// - Throws: `ColumnError`, or `QuorumliteError` as for `query`.
    func queryValue<T: ValueReadable>(
        _ statement: Statement, as type: T.Type = T.self, options: ReadOptions
    ) async throws -> T? {
        try await sqlHandle.query(statement, options, as: .queryFirst).firstValue(as: type)
    }

    /// Streams a result of any size, keeping a few hundred rows in memory.
    ///
    /// Each iteration reads one snapshot. Avoid long pauses, because SQLite's write-ahead log grows
    /// meanwhile.
    ///
    /// The iteration throws `busy` if too many streams are open, or this one was idle for too
    /// long; other errors as for `query`.
    ///
    /// ```swift
    /// for try await row in node.queryStream("SELECT name FROM person") {
    ///     print(try row.get("name", as: String.self))
    /// }
    /// ```
    func queryStream(_ statement: Statement, options: ReadOptions) -> RowStream {
        sqlHandle.queryStream(statement, options)
    }

    /// Runs `body` in a transaction, commits it, and returns the result of `body`.
    ///
    /// By default its first statement waits for the write lock, so pass `readOnly` if it only reads.
    /// **`body` may run more than once**: it is retried after a failover, or a conflict in the
    /// optimistic mode, so avoid side effects. An error or cancellation rolls back and is rethrown.
    ///
    /// ```swift
    /// let balance = try await node.transaction { tx in
    ///     let rows = try await tx.query("SELECT balance FROM account WHERE id = 1")
    ///     let left = try rows[0].get("balance", as: Int.self) - 30
    ///     try await tx.execute("UPDATE account SET balance = ? WHERE id = 1", [left])
    ///     return left
    /// }
    /// ```
    ///
    /// - Throws: `QuorumliteError`:
    ///   - `conflict` if the last attempt also conflicted. Nothing was applied.
    ///   - `timeout` if the deadline passed. `maybeApplied` says whether the commit may still be
    ///     applied.
    ///   - `alreadyCommitted` if a transaction with this `key` has already committed.
    ///   - `config` if an enclosing transaction holds the write lock (`CONFIG_DEADLOCK`).
    func transaction<T: Sendable>(
        options: TransactionOptions,
        isolation: isolated (any Actor)? = #isolation,
        _ body: (Transaction) async throws -> T
    ) async throws -> T {
        if options.readOnly != true { try checkWrite(native) }
        return try await runTransaction(in: sqlHandle, options, body)
    }

    /// Opens a SQLite connection, in which BEGIN and COMMIT are statements. It suits drivers
    /// and tools; in an application, `transaction` is simpler.
    ///
    /// ```swift
    /// let session = try node.session()
    /// try await session.execute("BEGIN")
    /// try await session.execute("INSERT INTO person(name) VALUES (?)", ["ann"])
    /// try await session.execute("COMMIT")
    /// try await session.close()
    /// ```
    func session(options: SessionOptions) throws -> Session {
        try mapErrors { Session(try native.session(options: options), tracer) }
    }

    /// Runs an SQL script, such as `.dump` output. Without its own BEGIN and COMMIT it is one
    /// transaction, whatever its size. `timeout` is per statement; 60 seconds by default.
    ///
    /// ```swift
    /// try await node.executeScript("CREATE TABLE tag(name TEXT); INSERT INTO tag VALUES ('new');")
    /// ```
    ///
    /// - Throws: `QuorumliteError`:
    ///   - `sql` if the script is invalid or ends inside a transaction.
    ///   - Other errors as for `execute`. The message names the line.
    @discardableResult
    public func executeScript(
        _ script: String, timeout: TimeInterval? = nil
    ) async throws -> ScriptSummary {
        try await tracer.run(script) {
            try checkWrite(native)
            return ScriptSummary(
                try await detachable { [native] in
                    try await native.executeScript(script: script, options: .init(timeout: timeout))
                })
        }
    }

    /// Runs a script file of any size.
    ///
    /// - Throws: `QuorumliteError`:
    ///   - `unavailable` if the file cannot be read (`DISK_ERROR`).
    ///   - Other errors as for `executeScript`.
    @discardableResult
    public func executeScriptFile(
        _ path: String, timeout: TimeInterval? = nil
    ) async throws -> ScriptSummary {
        try checkWrite(native)
        return ScriptSummary(
            try await detachable { [native] in
                try await native.executeScriptFile(path: path, options: .init(timeout: timeout))
            })
    }

    /// Writes a consistent backup of this database while the node keeps serving. By default it
    /// includes every acknowledged write. The file appears only once complete and
    /// verified. `progress` is called periodically.
    ///
    /// ```swift
    /// let summary = try await node.backup("backup.db", overwrite: true)
    /// print(summary.bytes, summary.index)
    /// ```
    ///
    /// - Throws: `QuorumliteError`:
    ///   - `config` if the file exists without `overwrite`, or cannot be created.
    ///   - `unavailable` if the disk is full or has failed (`BACKUP_FAILED`).
    ///   - `corruption` if the local database is damaged.
    @discardableResult
    func backup(
        _ path: String,
        options: BackupOptions,
        isolation: isolated (any Actor)? = #isolation,
        progress: (BackupProgress) -> Void = { _ in }
    ) async throws -> BackupSummary {
        try await runBackup(native.beginBackup(path: path, options: options), progress) { _ in }
    }

    /// Passes a backup to `write` in chunks: `node.backup(to: { try file.write(contentsOf: $0) })`.
    /// The backup is first built and verified in the data directory. The output is complete only if
    /// this call returns.
    @discardableResult
    func backup(
        to write: (Data) async throws -> Void,
        options: BackupOptions,
        isolation: isolated (any Actor)? = #isolation,
        progress: (BackupProgress) -> Void = { _ in }
    ) async throws -> BackupSummary {
        try await runBackup(native.beginBackup(path: nil, options: options), progress, write)
    }

    /// Replaces the database on all nodes with the content of any SQLite file. This is one
    /// transaction, and each node needs about four times the file's size in free space. `key` is
    /// that of an encrypted backup. With it, any other file is refused.
    ///
    /// ```swift
    /// try await node.load("backup.db")
    /// ```
    ///
    /// - Throws: `QuorumliteError`:
    ///   - `config` if the file is unreadable or damaged, or has another key (`CONFIG_LOAD`).
    ///   - Other errors as for `execute`.
    @discardableResult
    public func load(_ path: String, key: String? = nil) async throws -> BackupSummary {
        try checkWrite(native)
        return BackupSummary(
            try await cancellable { [native] in
                try await native.load(path: path, key: key, cancellation: $0)
            })
    }

    /// Loads an SQLite file from `read`, which returns nil or empty data at the end:
    /// `node.load(from: { try file.read(upToCount: 1 << 20) })`. The file is first copied to the
    /// data directory, so an error from `read` changes nothing.
    @discardableResult
    public func load(
        from read: () async throws -> Data?,
        key: String? = nil,
        isolation: isolated (any Actor)? = #isolation
    ) async throws -> BackupSummary {
        try checkWrite(native)
        return try await runUpload(native.beginLoad(), key: key, read)
    }
}
