import Foundation
internal import QuorumliteFFI

/// A real cluster for an application's tests: nodes in this process and in a temporary folder, which
/// a test can stop and restart. An index that is not in `nodes` traps, as in an array. See
/// docs/guides/testing-applications.md.
///
/// ```swift
/// let cluster = try await TestCluster.start()
/// try await cluster.stop(cluster.leader())
/// try await cluster.nodes[cluster.leader()].execute("CREATE TABLE note(text TEXT)")
/// try await cluster.restart()
/// try await cluster.close()
/// ```
public actor TestCluster {
    /// The nodes `n1`, `n2` and so on. A stopped one is closed, and its restart replaces it.
    public private(set) var nodes: [Node] = []
    /// The `quorumlite:` URL of each node, for code that opens the node itself.
    public nonisolated let urls: [String]
    private let configs: [Config]
    private let native: NativeCluster

    private init(native: NativeCluster, urls: [String], configs: [Config]) {
        self.native = native
        self.urls = urls
        self.configs = configs
    }

    /// Starts the voters, and returns when they have elected a leader.
    ///
    /// - Parameters:
    ///   - size: The number of nodes, from 1 to 9.
    ///   - configure: Adds options to each node.
    /// - Throws: `config` if `size` is out of range (`CONFIG_INVALID`), or as `open`.
    public static func start(
        size: Int = 3, configure: @Sendable (inout Config) -> Void = { _ in }
    ) async throws -> TestCluster {
        _ = closeAtExit
        try logByDefault()
        let parent = FileManager.default.temporaryDirectory.path
        let native: NativeCluster = try mapErrors {
            try createCluster(parent: parent, size: UInt32(clamping: size))
        }
        let urls = native.urls()
        let configs = urls.map { url in
            var config = Config(directory: url)
            configure(&config)
            return config
        }
        let cluster = TestCluster(native: native, urls: urls, configs: configs)
        do {
            try await cluster.restart()
            return cluster
        } catch {
            // A new task, so that this runs even after cancellation.
            await Task { try? await native.end() }.value
            throw error
        }
    }

    /// Waits until a running node leads a majority, and returns its index in `nodes`.
    ///
    /// - Throws: `unavailable` or `timeout` if too few nodes are running; `closed` if none is.
    public func leader() async throws -> Int {
        let native = self.native
        let index: UInt32 = try await cancellable { try await native.leader(cancellation: $0) }
        return Int(index)
    }

    /// Disconnects and closes a node. If the application has opened it too, that handle stays
    /// disconnected until the restart. Idempotent.
    ///
    /// - Throws: `QuorumliteError` as for `Node.shutdown`.
    public func stop(_ index: Int) async throws {
        let node = nodes[index]
        let native = self.native
        try await detachable { try await native.stop(index: UInt32(index)) }
        try await node.shutdown()
    }

    /// Stops these nodes if they run, and opens them together. By default it opens all stopped ones.
    /// It waits for a leader, so a majority must be running afterwards.
    ///
    /// - Throws: `QuorumliteError` as for `open`.
    public func restart(_ indexes: Int...) async throws {
        precondition(indexes.allSatisfy { nodes.indices.contains($0) }, "Index out of range")
        let native = self.native
        let configs = self.configs
        let chosen: [UInt32] = indexes.map { UInt32($0) }
        let opened: [NativeNode?] = try await cancellable {
            (cancellation: Cancellation) async throws -> [NativeNode?]? in
            try await native.restart(
                indexes: chosen, configs: configs.map { $0.native }, cancellation: cancellation)
        }
        for (index, handle) in opened.enumerated() {
            guard let handle else { continue }
            if index < nodes.count {
                nodes[index] = Node(handle)
            } else {
                nodes.append(Node(handle))
            }
        }
    }

    /// Closes all nodes, and deletes their files. Idempotent.
    ///
    /// - Throws: `QuorumliteError` as for `Node.shutdown`.
    public func close() async throws {
        let native = self.native
        // A new task, so that this runs even after cancellation.
        try await Task { try await detachable { try await native.end() } }.value
        for node in nodes { try await node.shutdown() }
    }
}
