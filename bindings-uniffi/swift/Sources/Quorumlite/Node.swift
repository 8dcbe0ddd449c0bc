import Foundation
internal import QuorumliteFFI

/// Opens a node. Without `listen` it is standalone and uses no network. If any process already has
/// the directory open, this returns another handle on the same node. On iOS, only one process can
/// have it open.
///
/// Libraries on the system's SQLite, such as GRDB, use its database through `DatabaseFile`.
/// Cancellation closes the partly opened node in the background.
///
/// ```swift
/// let standalone = try await Quorumlite.open(Config(directory: "data/app"))
///
/// // Each member has its own `listen` address, and the same `peers` and `secret`.
/// let peers = ["10.0.0.1:7001", "10.0.0.2:7001", "10.0.0.3:7001"]
/// let member = try await Quorumlite.open(
///     Config(directory: "data/n1", listen: peers[0], peers: peers, secret: "a long secret"))
/// ```
///
/// - Throws: `QuorumliteError`:
///   - `config` if an option is invalid, or the directory cannot be used.
///   - `unavailable` if the cluster cannot be reached in time.
///   - `forbidden` if the cluster rejects this node, for example because of a wrong secret.
///   - `corruption` if the directory is damaged.
public func open(_ config: Config) async throws -> Node {
    _ = closeAtExit
    return Node(
        try await cancellable(
            // The node opened despite the cancellation.
            abandoned: { try? await $0.shutdown() },
            { try await openNode(config: config.native, cancellation: $0) }
        ))
}

/// Opens a node, runs `body`, and shuts the node down, even after an error.
public func withNode<T: Sendable>(
    _ config: Config,
    isolation: isolated (any Actor)? = #isolation,
    _ body: (Node) async throws -> T
) async throws -> T {
    let node = try await open(config)
    do {
        let result = try await body(node)
        try await node.shutdown()
        return result
    } catch {
        try? await node.shutdown()
        throw error
    }
}

/// At exit, nodes that are still open are closed, for at most ten seconds.
private let closeAtExit: Void = {
    atexit { _ = closeAll(seconds: 10) }
}()

/// A cluster member or standalone database in this process, created by `open`. Any number of tasks
/// may share it.
///
/// A cancelled call throws `CancellationError` immediately, and a read stops. A write that is
/// cancelled or times out **may still be applied**. Durations are in seconds, and timeouts default
/// to `Config.timeout`.
///
/// Each method lists the cases of `QuorumliteError` that are specific to it. Any call that needs
/// the cluster may throw `unavailable` or `timeout`, and calls after `shutdown` throw `closed`.
///
/// A node that is deallocated without `shutdown` closes in the background.
public final class Node: Sendable {
    let native: NativeNode
    /// The handle that `database` was called on. Deallocating that would close the node.
    let parent: Node?

    init(_ native: NativeNode, parent: Node? = nil) {
        self.native = native
        self.parent = parent
    }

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
    ///   - `timeout` if the deadline passed. The error code says whether the write may still be
    ///     applied. Retrying with the same `key` is safe.
    ///   - `config` if the key belongs to another write (`CONFIG_KEY_REUSED`).
    @discardableResult
    func execute(_ statement: Statement, options: WriteOptions) async throws -> ExecuteResult {
        ExecuteResult(
            try await detachable { [native] in
                try await native.execute(statement: statement.native, options: options)
            })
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
        let results = try await detachable { [native] in
            try await native.executeBatch(statements: statements.map(\.native), options: options)
        }
        return results.map { ExecuteResult($0) }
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
        try Task.checkCancellation()
        if let rows = native.tryQuery(statement: statement.native, options: options) {
            return Rows(rows)
        }
        return Rows(
            try await cancellable { [native] in
                try await native.query(
                    statement: statement.native, options: options, cancellation: $0)
            })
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
        RowStream { [native] in
            try await native.queryStream(
                statement: statement.native, options: options, cancellation: $0)
        }
    }

    /// Runs `body` in a transaction, commits it, and returns the result of `body`.
    ///
    /// **`body` may run more than once**, if a concurrent write changes what it read (optimistic
    /// concurrency), so avoid side effects. An error or cancellation rolls back and is rethrown.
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
    ///   - `timeout` if the deadline passed. The error code says whether the commit may still be
    ///     applied.
    ///   - `alreadyCommitted` if a transaction with this `key` has already committed.
    func transaction<T: Sendable>(
        options: TransactionOptions,
        isolation: isolated (any Actor)? = #isolation,
        _ body: (Transaction) async throws -> T
    ) async throws -> T {
        try await runTransaction(try mapErrors { try native.attempts(options: options) }, body)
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
        try mapErrors { Session(try native.session(options: options)) }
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
        ScriptSummary(
            try await detachable { [native] in
                try await native.executeScript(script: script, options: .init(timeout: timeout))
            })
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
        ScriptSummary(
            try await detachable { [native] in
                try await native.executeScriptFile(path: path, options: .init(timeout: timeout))
            })
    }

    /// Writes a consistent backup of this node's database while the node keeps serving. It includes
    /// everything that this handle has written or read. The file appears only once complete and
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
    /// transaction, and each node needs about four times the file's size in free space.
    ///
    /// ```swift
    /// try await node.load("backup.db")
    /// ```
    ///
    /// - Throws: `QuorumliteError`:
    ///   - `config` if the file is unreadable or damaged (`CONFIG_LOAD`).
    ///   - Other errors as for `execute`.
    @discardableResult
    public func load(_ path: String) async throws -> BackupSummary {
        BackupSummary(
            try await cancellable { [native] in
                try await native.load(path: path, cancellation: $0)
            })
    }

    /// Loads an SQLite file from `read`, which returns nil or empty data at the end:
    /// `node.load(from: { try file.read(upToCount: 1 << 20) })`. The file is first copied to the
    /// data directory, so an error from `read` changes nothing.
    @discardableResult
    public func load(
        from read: () async throws -> Data?,
        isolation: isolated (any Actor)? = #isolation
    ) async throws -> BackupSummary {
        try await runUpload(native.beginLoad(), read)
    }

    /// Whether this process runs the node, as opposed to calling the process that does.
    public var isOwner: Bool { native.isOwner() }

    /// Returns the state of this node and its cluster, without waiting.
    ///
    /// ```swift
    /// print(try node.status().leaderId ?? "no leader")
    /// ```
    public func status() throws -> Status {
        try mapErrors { Status(try native.status()) }
    }

    /// Streams leader changes, membership changes and failures until the node closes, starting with
    /// the current leader and failures.
    ///
    /// ```swift
    /// for await event in try node.events() {
    ///     print(event.message)
    /// }
    /// ```
    public func events() throws -> EventStream {
        try mapErrors { EventStream(native: try native.events()) }
    }

    /// This node's metrics in Prometheus's text format; never waits.
    public func metricsText() throws -> String {
        try mapErrors { try native.metricsText() }
    }

    /// Sets the number of `voters` that the cluster maintains (3, 5, 7 or 9); `nil` disables this.
    /// Other members are learners. A learner replaces a voter that is down for `replaceAfter` (30
    /// seconds by default), until that voter has been back for as long. A learner that is down for
    /// `removeAfter` is removed; by default, never.
    ///
    /// - Throws: `config` if the values are invalid (`CONFIG_QUORUM`).
    public func keepVoters(
        _ voters: UInt32?, replaceAfter: TimeInterval? = nil, removeAfter: TimeInterval? = nil,
        timeout: TimeInterval? = nil
    ) async throws {
        try await detachable { [native] in
            try await native.keepVoters(
                voters: voters, replaceAfter: replaceAfter, removeAfter: removeAfter,
                timeout: timeout)
        }
    }

    /// Stops the node and releases its directory. Idempotent. Other handles on the same directory
    /// keep working.
    ///
    /// - Throws: `timeout` (`TIMEOUT_MAYBE_APPLIED`) if the node closed with unfinished queued writes.
    public func shutdown() async throws {
        // A new task, so that this runs even after cancellation.
        try await Task { [native] in
            do {
                try await native.shutdown()
            } catch {
                throw QuorumliteError(any: error)
            }
        }.value
    }
}
