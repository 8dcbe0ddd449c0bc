import Foundation
internal import QuorumliteFFI

/// Opens a node: `let node = try await Quorumlite.open(Config(directory: "data/n1"))`. Without
/// `listen` it is standalone: a replicated log of one, and no network at all. Opening a directory
/// that is open in this process already gives another handle on the same node.
///
/// While the node is open, another SQLite (the system's SQLite3, GRDB, Core Data) finds the database
/// file inside the directory locked and leaves it alone: read through the node.
///
/// - Throws: `QuorumliteError`; `CancellationError` where the task is cancelled: what was begun is
///   then closed again in the background.
public func open(_ config: Config) async throws -> Node {
    _ = closeAtExit
    return Node(
        try await endable(
            // It had opened already.
            abandoned: { try? await $0.shutdown() },
            { try await openNode(config: config.native, cancellation: $0) }
        ))
}

/// Opens a node, hands it to `body`, and shuts it down however that ends.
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

/// At exit, nodes that are still open are closed, for at most five seconds.
private let closeAtExit: Void = {
    atexit { _ = closeAll(seconds: 5) }
}()

/// A member of a cluster, or a standalone database, inside this process; made by `open`. It may be
/// used from any number of tasks at once.
///
/// A call whose task is cancelled throws `CancellationError` at once. It is abandoned, not undone:
/// **cancelled does not mean not written**. The same goes for timeouts. A read ends. Timeouts are in
/// seconds, and by default the node's.
///
/// A node that is let go of without `shutdown` closes in the background.
public final class Node: Sendable {
    let native: NativeNode

    init(_ native: NativeNode) {
        self.native = native
    }

    /// Runs one write on the cluster, from whichever node, and waits until it is committed. It is
    /// retried through a change of leader within the timeout, and never applied twice.
    ///
    /// - Parameter key: An idempotency key: a text that you choose for this write and no other one. Asked
    ///   for again with it, within a day, from whichever process, a write that was applied is not applied
    ///   again, and gives what it gave first. One that failed leaves its key free.
    /// - Throws: `QuorumliteError`, `CancellationError`; so do all others.
    @discardableResult
    public func execute(
        _ sql: String, _ params: Params = [], timeout: TimeInterval? = nil, key: String? = nil
    ) async throws -> ExecuteResult {
        let statement = Statement(sql, params)
        return ExecuteResult(
            try await detachable { [native] in
                try await native.execute(statement: statement.native, timeout: timeout, key: key)
            })
    }

    /// Runs several statements as one write, all or nothing, with a result for each. `key` as for `execute`.
    @discardableResult
    public func executeBatch(
        _ statements: [Statement], timeout: TimeInterval? = nil, key: String? = nil
    ) async throws -> [ExecuteResult] {
        let results = try await detachable { [native] in
            try await native.executeBatch(
                statements: statements.map(\.native), timeout: timeout, key: key)
        }
        return results.map { ExecuteResult($0) }
    }

    /// Takes a write into a queue, and returns at once; `wait()` of what it gives has the result. Queued
    /// writes go together, hundreds at a time, yet each for itself: one that fails takes no other with it.
    /// Each is applied exactly once, in the order of the calls, and retried until it is. A failure that nobody
    /// waits for is only logged.
    ///
    /// The queue is in memory: what was not sent is lost with the process; `shutdown` writes what is in it,
    /// within 5 seconds. With 16,384 writes or 16 MiB in it this waits until there is space.
    ///
    /// - Parameters:
    ///   - timeout: How many seconds it waits for space; then it throws `busy`.
    ///   - key: As for `execute`.
    @discardableResult
    public func enqueue(
        _ sql: String, _ params: Params = [], timeout: TimeInterval? = nil, key: String? = nil
    ) async throws -> QueuedWrite {
        let statement = Statement(sql, params)
        return QueuedWrite(
            native: try await detachable { [native] in
                try await native.enqueue(statement: statement.native, timeout: timeout, key: key)
            })
    }

    /// Waits until all writes that were enqueued before have their results, whatever these are.
    public func flush(timeout: TimeInterval? = nil) async throws {
        try await detachable { [native] in try await native.flush(timeout: timeout) }
    }

    /// Reads, at the node's level of consistency; a result of at most 64 MiB. Where the task is
    /// cancelled, the read ends at once, here or on the leader.
    ///
    /// - Parameter maxStaleness: No answer (`unavailable`) if the data of this node is older than
    ///   so many seconds.
    public func query(
        _ sql: String,
        _ params: Params = [],
        maxStaleness: TimeInterval? = nil,
        timeout: TimeInterval? = nil
    ) async throws -> Rows {
        try await read(
            Statement(sql, params),
            ReadOptions(consistency: nil, maxStaleness: maxStaleness, timeout: timeout))
    }

    /// Reads, at a level of consistency.
    // Of its own: were the level optional, `.none` would be Optional's.
    public func query(
        _ sql: String,
        _ params: Params = [],
        consistency: Consistency,
        maxStaleness: TimeInterval? = nil,
        timeout: TimeInterval? = nil
    ) async throws -> Rows {
        let level = consistency.native
        return try await read(
            Statement(sql, params),
            ReadOptions(consistency: level, maxStaleness: maxStaleness, timeout: timeout))
    }

    private func read(_ statement: Statement, _ options: ReadOptions) async throws -> Rows {
        Rows(
            try await endable { [native] in
                try await native.query(
                    statement: statement.native, options: options, cancellation: $0)
            })
    }

    /// Reads a result of any size, row by row, with a few hundred rows of it in memory at a time, at
    /// the node's level of consistency: `for try await row in node.queryStream("SELECT * FROM t")`.
    ///
    /// All rows of one iteration are of one state of the database, that of its beginning. Go on
    /// without long pauses: SQLite's write-ahead log grows meanwhile, and a read that holds it up for
    /// too long is ended (`busy`). Where the node is closed meanwhile, the iteration throws `closed`.
    ///
    /// - Parameters:
    ///   - sql: Exactly one SQL statement that does not write.
    ///   - maxStaleness: As for `query`.
    ///   - timeout: For the beginning, and for each time that rows are waited for.
    ///   - idleTimeout: After so many seconds in which no row was asked for, the read ends; 300 by
    ///     default.
    public func queryStream(
        _ sql: String,
        _ params: Params = [],
        maxStaleness: TimeInterval? = nil,
        timeout: TimeInterval? = nil,
        idleTimeout: TimeInterval? = nil
    ) -> RowStream {
        stream(
            Statement(sql, params),
            ReadOptions(
                consistency: nil, maxStaleness: maxStaleness, timeout: timeout,
                idleTimeout: idleTimeout))
    }

    /// Reads a result of any size, row by row, at a level of consistency.
    // Of its own, as that of `query`.
    public func queryStream(
        _ sql: String,
        _ params: Params = [],
        consistency: Consistency,
        maxStaleness: TimeInterval? = nil,
        timeout: TimeInterval? = nil,
        idleTimeout: TimeInterval? = nil
    ) -> RowStream {
        stream(
            Statement(sql, params),
            ReadOptions(
                consistency: consistency.native, maxStaleness: maxStaleness, timeout: timeout,
                idleTimeout: idleTimeout))
    }

    private func stream(_ statement: Statement, _ options: ReadOptions) -> RowStream {
        RowStream { [native] in
            try await native.queryStream(
                statement: statement.native, options: options, cancellation: $0)
        }
    }

    /// Runs `body` in a transaction that reads, decides and writes, commits it, and returns what `body`
    /// returned:
    ///
    ///     let left = try await node.transaction { tx in
    ///         let rows = try await tx.query("SELECT balance FROM account WHERE id = 1")
    ///         let left = try rows[0].get("balance", as: Int.self) - 30
    ///         try await tx.execute("UPDATE account SET balance = ? WHERE id = 1", [left])
    ///         return left
    ///     }
    ///
    /// **`body` may run more than once**: where others came first with something that it should have seen,
    /// all of it runs again. So it should do nothing outside of the transaction that must not be repeated.
    /// What it throws rolls back, and is thrown on; so does a cancelled task.
    ///
    /// - Parameters:
    ///   - retries: How often `body` runs again after conflicts, at most. After two conflicts it
    ///     takes a write reservation, which holds back other writes.
    ///   - readOnly: It only reads, all of one state of the database, at the node's level of consistency.
    ///   - mode: What is done about others who write at the same time.
    ///   - timeout: For each call.
    ///   - idleTimeout: After so many seconds without a statement the state is given up; 5 by default.
    ///   - totalTimeout: The same after so many seconds in all; 60 by default.
    ///   - key: An idempotency key, as for `execute`. A transaction whose key has committed before is not run
    ///     again: it throws `config` with the code `CONFIG_KEY_COMMITTED`.
    public func transaction<T: Sendable>(
        retries: UInt32 = 10,
        readOnly: Bool = false,
        mode: TransactionMode = .optimistic,
        timeout: TimeInterval? = nil,
        idleTimeout: TimeInterval? = nil,
        totalTimeout: TimeInterval? = nil,
        key: String? = nil,
        isolation: isolated (any Actor)? = #isolation,
        _ body: (Transaction) async throws -> T
    ) async throws -> T {
        let options = TransactionOptions(
            retries: retries, mode: mode.native, readOnly: readOnly, consistency: nil,
            timeout: timeout, idleTimeout: idleTimeout, totalTimeout: totalTimeout, key: key)
        return try await runTransaction(try attempts(options), body)
    }

    /// Runs `body` in a transaction that reads a state of the database at a level of consistency.
    // Of its own, as that of `query`.
    public func transaction<T: Sendable>(
        retries: UInt32 = 10,
        readOnly: Bool = false,
        consistency: Consistency,
        mode: TransactionMode = .optimistic,
        timeout: TimeInterval? = nil,
        idleTimeout: TimeInterval? = nil,
        totalTimeout: TimeInterval? = nil,
        key: String? = nil,
        isolation: isolated (any Actor)? = #isolation,
        _ body: (Transaction) async throws -> T
    ) async throws -> T {
        let options = TransactionOptions(
            retries: retries, mode: mode.native, readOnly: readOnly,
            consistency: consistency.native, timeout: timeout, idleTimeout: idleTimeout,
            totalTimeout: totalTimeout, key: key)
        return try await runTransaction(try attempts(options), body)
    }

    private func attempts(_ options: TransactionOptions) throws -> NativeAttempts {
        do {
            return try native.attempts(options: options)
        } catch {
            throw QuorumliteError(any: error)
        }
    }

    /// Opens a session, in which BEGIN, COMMIT and their like are statements, for tools that were written for
    /// SQLite. There may be any number of them. In an application, `transaction` is simpler.
    ///
    /// - Parameters:
    ///   - timeout: For each statement.
    ///   - idleTimeout: After so many seconds without a statement the state of a transaction is given up; 60 by
    ///     default.
    ///   - totalTimeout: The same after so many seconds in all; 300 by default.
    ///   - after: It sees at least this log index: the `index` of another session, on any node.
    public func session(
        timeout: TimeInterval? = nil,
        idleTimeout: TimeInterval? = nil,
        totalTimeout: TimeInterval? = nil,
        after: UInt64 = 0
    ) throws -> Session {
        try session(
            SessionOptions(
                consistency: nil, timeout: timeout, idleTimeout: idleTimeout,
                totalTimeout: totalTimeout, after: after))
    }

    /// Opens a session whose reads, and the state at which a transaction begins, have a level of consistency.
    // Of its own, as that of `query`.
    public func session(
        consistency: Consistency,
        timeout: TimeInterval? = nil,
        idleTimeout: TimeInterval? = nil,
        totalTimeout: TimeInterval? = nil,
        after: UInt64 = 0
    ) throws -> Session {
        try session(
            SessionOptions(
                consistency: consistency.native, timeout: timeout, idleTimeout: idleTimeout,
                totalTimeout: totalTimeout, after: after))
    }

    private func session(_ options: SessionOptions) throws -> Session {
        do {
            return Session(try native.session(options: options))
        } catch {
            throw QuorumliteError(any: error)
        }
    }

    /// Runs many statements in one text, such as what `.dump` of the `sqlite3` shell writes. Without a BEGIN and
    /// COMMIT of its own it is one transaction, all or nothing. One of more than 16 MB or 100,000 statements goes
    /// in chunks, each all or nothing. An error names the line. `timeout` is for each write, 60 by default.
    @discardableResult
    public func executeScript(
        _ script: String, timeout: TimeInterval? = nil
    ) async throws -> ScriptSummary {
        ScriptSummary(
            try await detachable { [native] in
                try await native.executeScript(script: script, timeout: timeout)
            })
    }

    /// Runs a script from a file of any size; `SCRIPT_READ` where it cannot be read.
    @discardableResult
    public func executeScriptFile(
        _ path: String, timeout: TimeInterval? = nil
    ) async throws -> ScriptSummary {
        ScriptSummary(
            try await detachable { [native] in
                try await native.executeScriptFile(path: path, timeout: timeout)
            })
    }

    /// Writes the database of this node into a file that everything opens that knows SQLite, while everything
    /// goes on. It is of one state, with all that was written and read here before. Under its name it is there
    /// complete and checked, or not at all.
    ///
    /// - Parameters:
    ///   - overwrite: Whether a file that has the name already is replaced; otherwise it is an error
    ///     (`CONFIG_BACKUP_EXISTS`).
    ///   - vacuum: Whether free pages are left out, for which it is written once more.
    ///   - compress: Whether it is compressed with gzip; `load`, `boot` and `executeScriptFile` take it as it is.
    ///   - after: It has at least all up to this log index, such as that of a write on another node.
    ///   - progress: Is told now and then how far it is.
    @discardableResult
    public func backup(
        _ path: String,
        format: BackupFormat = .sqlite,
        overwrite: Bool = false,
        vacuum: Bool = false,
        compress: Bool = false,
        after: UInt64 = 0,
        isolation: isolated (any Actor)? = #isolation,
        progress: (BackupProgress) -> Void = { _ in }
    ) async throws -> BackupSummary {
        let options = BackupOptions(
            format: format.native, overwrite: overwrite, vacuum: vacuum, compress: compress,
            after: after)
        return try await follow(native.beginBackup(path: path, options: options), progress) { _ in }
    }

    /// Hands such a backup to `write`, in chunks: `node.backup(to: { try file.write(contentsOf: $0) })`.
    /// The first comes when all are checked, in the data directory; only the return of this call says that
    /// all have come.
    @discardableResult
    public func backup(
        to write: (Data) async throws -> Void,
        format: BackupFormat = .sqlite,
        vacuum: Bool = false,
        compress: Bool = false,
        after: UInt64 = 0,
        isolation: isolated (any Actor)? = #isolation,
        progress: (BackupProgress) -> Void = { _ in }
    ) async throws -> BackupSummary {
        let options = BackupOptions(
            format: format.native, overwrite: false, vacuum: vacuum, compress: compress,
            after: after)
        return try await follow(native.beginBackup(path: nil, options: options), progress, write)
    }

    /// Replaces the whole content of the database, on all nodes, by that of an SQLite file: a backup, or a
    /// database that was never replicated. Everybody reads and writes the old content until then; what the file
    /// has that cannot be replicated is refused before anything changes.
    @discardableResult
    public func load(_ path: String) async throws -> BackupSummary {
        BackupSummary(
            try await endable { [native] in try await native.load(path: path, cancellation: $0) })
    }

    /// Loads such a file from what `read` gives until that is nil or empty:
    /// `node.load(from: { try file.read(upToCount: 1 << 20) })`. All of it goes into the data directory first:
    /// where `read` throws, nothing changes.
    @discardableResult
    public func load(
        from read: () async throws -> Data?,
        isolation: isolated (any Actor)? = #isolation
    ) async throws -> BackupSummary {
        try await fill(native.beginLoad(), read)
    }

    /// What this node knows about itself and its cluster; never waits.
    public func status() throws -> Status {
        do {
            return Status(try native.status())
        } catch {
            throw QuorumliteError(any: error)
        }
    }

    /// Follows who leads, who joins and leaves, who does not answer, and what is wrong:
    /// `for await event in try node.events()`. It begins with who leads, if somebody does, and with
    /// what is wrong now, and ends when the node is closed.
    public func events() throws -> EventStream {
        do {
            return EventStream(native: try native.events())
        } catch {
            throw QuorumliteError(any: error)
        }
    }

    /// This node's metrics in Prometheus's text format; never waits.
    public func metricsText() throws -> String {
        do {
            return try native.metricsText()
        } catch {
            throw QuorumliteError(any: error)
        }
    }

    /// The members of the cluster, each asked whether it answers.
    public func members() async throws -> [Member] {
        let members = try await detachable { [native] in try await native.members() }
        return members.map { Member($0) }
    }

    /// Waits until some node leads, and returns its id.
    @discardableResult
    public func waitForLeader(timeout: TimeInterval? = nil) async throws -> String {
        try await detachable { [native] in try await native.waitForLeader(timeout: timeout) }
    }

    /// Hands leadership to another voter, and returns when it leads.
    public func transferLeadership(to nodeId: String, timeout: TimeInterval? = nil) async throws {
        try await detachable { [native] in
            try await native.transferLeadership(nodeId: nodeId, timeout: timeout)
        }
    }

    /// Gives a learner a vote, once it has caught up.
    public func promote(_ nodeId: String, timeout: TimeInterval? = nil) async throws {
        try await detachable { [native] in
            try await native.promote(nodeId: nodeId, timeout: timeout)
        }
    }

    /// Makes a voter a learner, until it is promoted again. `force` as for `removeMember`.
    public func demote(
        _ nodeId: String, force: Bool = false, timeout: TimeInterval? = nil
    ) async throws {
        try await detachable { [native] in
            try await native.demote(nodeId: nodeId, force: force, timeout: timeout)
        }
    }

    /// Removes a member from the cluster. It keeps its data and says `NOT_A_MEMBER` from then on: close
    /// it. Opened with `join` it joins again. `force` removes it also where too few of the voters that are
    /// left answer: writes then wait until a majority is there.
    public func removeMember(
        _ nodeId: String, force: Bool = false, timeout: TimeInterval? = nil
    ) async throws {
        try await detachable { [native] in
            try await native.removeMember(nodeId: nodeId, force: force, timeout: timeout)
        }
    }

    /// Removes this node from its cluster; then close it. `force` as for `removeMember`.
    public func leave(force: Bool = false, timeout: TimeInterval? = nil) async throws {
        try await detachable { [native] in
            try await native.leave(force: force, timeout: timeout)
        }
    }

    /// Has the cluster keep so many voters by itself (3, 5, 7 or 9), or with nil no longer: a setting of the
    /// cluster, the same on all nodes. Members beyond that number are learners; one of them votes in place of
    /// a voter that was away for `replaceAfter` (30 seconds by default), until that has been back for as long.
    /// A member that is away, and does not vote, is removed after `removeAfter`; never by default.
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

    /// Takes back, on all nodes, the commands at the log index of `Status.halted`, which no node could
    /// apply. `force` leaves out what the other members say that they have applied. Returns when this
    /// node has gone on beyond it.
    public func voidCommand(
        _ index: UInt64, force: Bool = false, timeout: TimeInterval? = nil
    ) async throws {
        try await detachable { [native] in
            try await native.voidCommand(index: index, force: force, timeout: timeout)
        }
    }

    /// Tries the command before which this node has halted once more, on this node alone.
    public func retryApply(timeout: TimeInterval? = nil) async throws {
        try await detachable { [native] in try await native.retryApply(timeout: timeout) }
    }

    /// Lets `CURRENT_TIMESTAMP` go back to the leader's clock, which it was ahead of.
    public func resetClock(timeout: TimeInterval? = nil) async throws {
        try await detachable { [native] in try await native.resetClock(timeout: timeout) }
    }

    /// Hashes the logical content of the local database: equal on nodes at the same index.
    public func contentHash() async throws -> ContentHash {
        ContentHash(try await detachable { [native] in try await native.contentHash() })
    }

    /// Stops the node and releases its directory. Again is harmless. Another handle on the same
    /// directory, from another `open`, goes on working.
    ///
    /// - Throws: `timeout` (`QUEUE_NOT_WRITTEN`) where the node is closed, but not all writes that were
    ///   enqueued could be written in time.
    public func shutdown() async throws {
        // Also in a task that is cancelled: whoever cleans up wants it closed.
        try await Task { [native] in
            do {
                try await native.shutdown()
            } catch {
                throw QuorumliteError(any: error)
            }
        }.value
    }
}
