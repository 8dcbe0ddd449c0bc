import Foundation
internal import QuorumliteFFI

/// Opens a node. Without `listen` it is standalone and uses no network. If any process already has
/// the directory open, this returns another handle on the same node. On iOS, only one process can
/// have it open.
///
/// The directory may also be a `quorumlite:` URL with options. Any other URL is refused.
///
/// Libraries on the system's SQLite, such as GRDB, use its database through `DatabaseFile`.
/// Cancellation closes the partly opened node in the background.
///
/// ```swift
/// let standalone = try await Quorumlite.open(Config(directory: "data/app"))
///
/// // Each member has its own `listen` address, and the same `peers` and `secret`.
/// let peers = ["10.0.0.1:7001", "10.0.0.2:7001", "10.0.0.3:7001"]
/// let secret = ProcessInfo.processInfo.environment["DB_SECRET"]
/// let member = try await Quorumlite.open(
///     Config(directory: "data/n1", listen: peers[0], peers: peers, secret: secret))
/// ```
///
/// - Throws: `QuorumliteError`:
///   - `config` if an option is invalid, or the directory cannot be used.
///   - `unavailable` if the cluster cannot be reached in time.
///   - `forbidden` if the cluster rejects this node, for example because of a wrong secret.
///   - `corruption` if the directory is damaged.
public func open(_ config: Config) async throws -> Node {
    _ = closeAtExit
    try logByDefault()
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
let closeAtExit: Void = {
    atexit { _ = closeAll(seconds: 10) }
}()

/// A cluster member or standalone database in this process, created by `open`. Any number of tasks
/// may share it.
///
/// It has the calls that concern the cluster. It is also the `Database` that it was opened with,
/// which is `main` by default, and the notes on that class apply to all its calls.
///
/// A node that is deallocated without `shutdown` closes in the background.
public final class Node: Database, @unchecked Sendable {
    init(_ native: NativeNode) {
        super.init(native, parent: nil)
    }

    /// Calls `hook` after each statement, batch, script and commit, or stops with `nil`. It covers
    /// this handle with its databases, transactions and sessions, and replaces any earlier hook.
    ///
    /// The hook runs in the caller's task, so it sees that task's local values, and it may run in
    /// several tasks at once. An error that it throws is only logged. See docs/guides/queries.md#tracing-statements.
    ///
    /// ```swift
    /// node.onStatement { event in print(event.sql, event.duration) }
    /// ```
    public func onStatement(_ hook: (@Sendable (StatementEvent) throws -> Void)?) {
        tracer.hook.function = hook
    }

    /// Whether `shutdown` or `signOut` has closed this handle.
    public var isClosed: Bool { native.isClosed() }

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
