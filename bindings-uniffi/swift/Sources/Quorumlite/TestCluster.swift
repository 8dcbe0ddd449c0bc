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
    public private(set) var nodes: [Node]
    /// The `quorumlite:` URL of each node, for code that opens the node itself.
    public nonisolated let urls: [String]
    private let configs: [Config]
    private let folder: URL

    private init(nodes: [Node], urls: [String], configs: [Config], folder: URL) {
        self.nodes = nodes
        self.urls = urls
        self.configs = configs
        self.folder = folder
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
        let folder = FileManager.default.temporaryDirectory
            .appendingPathComponent("quorumlite-\(UUID().uuidString)")
        let urls = try mapErrors {
            try clusterUrls(folder: folder.path, size: UInt32(clamping: size))
        }
        let configs = urls.map { url in
            var config = Config(directory: url)
            configure(&config)
            return config
        }
        try FileManager.default.createDirectory(
            at: folder, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        do {
            let nodes = try await openTogether(configs)
            return TestCluster(nodes: nodes, urls: urls, configs: configs, folder: folder)
        } catch {
            try? FileManager.default.removeItem(at: folder)
            throw error
        }
    }

    /// Waits until a running node leads a majority, and returns its index in `nodes`.
    ///
    /// - Throws: `unavailable` or `timeout` if too few nodes are running; `closed` if none is.
    public func leader() async throws -> Int {
        let node = nodes.first(where: isRunning) ?? nodes[0]
        _ = try await node.query("SELECT 1", consistency: .linearizable)
        let leader = try await node.waitForLeader()
        guard let index = nodes.indices.first(where: { leader == "n\($0 + 1)" }) else {
            throw QuorumliteError.config(
                .init(
                    code: ErrorCode.configInvalid,
                    message: "the leader \(leader) is not a test node",
                    retryable: false, maybeApplied: false, leader: leader, sqliteCode: nil))
        }
        return index
    }

    /// Disconnects and closes a node. If the application has opened it too, that handle stays
    /// disconnected until the restart. Idempotent.
    ///
    /// - Throws: `QuorumliteError` as for `Node.shutdown`.
    public func stop(_ index: Int) async throws {
        let node = nodes[index]
        if isRunning(node) { try await node.suspend() }
        try await node.shutdown()
    }

    /// Stops these nodes if they run, and opens them together. By default it opens all stopped ones.
    /// It waits for a leader, so a majority must be running afterwards.
    ///
    /// - Throws: `QuorumliteError` as for `open`.
    public func restart(_ indexes: Int...) async throws {
        let stopped = nodes.indices.filter { !isRunning(nodes[$0]) }
        let chosen = indexes.isEmpty ? stopped : Array(Set(indexes))
        for index in chosen { try await stop(index) }
        let opened = try await openTogether(chosen.map { configs[$0] })
        for (index, node) in zip(chosen, opened) { nodes[index] = node }
    }

    /// Closes all nodes, and deletes their files. Idempotent.
    ///
    /// - Throws: `QuorumliteError` as for `Node.shutdown`.
    public func close() async throws {
        defer { try? FileManager.default.removeItem(at: folder) }
        try await shutDownTogether(nodes)
    }
}

private func isRunning(_ node: Node) -> Bool { (try? node.status()) != nil }

/// Opens the nodes concurrently, because each waits for a majority. After an error, none is open.
private func openTogether(_ configs: [Config]) async throws -> [Node] {
    let outcomes = await concurrently(configs) { config in
        let node = try await open(config)
        try await node.resume()
        return node
    }
    do {
        return try outcomes.map { try $0.get() }
    } catch {
        try? await shutDownTogether(outcomes.compactMap { try? $0.get() })
        throw error
    }
}

private func shutDownTogether(_ nodes: [Node]) async throws {
    for outcome in await concurrently(nodes, { try await $0.shutdown() }) { try outcome.get() }
}

/// Runs `work` on all inputs at once, and waits for every outcome.
private func concurrently<Input: Sendable, Output: Sendable>(
    _ inputs: [Input], _ work: @escaping @Sendable (Input) async throws -> Output
) async -> [Result<Output, any Error>] {
    let tasks = inputs.map { input in Task { try await work(input) } }
    var outcomes: [Result<Output, any Error>] = []
    for task in tasks { outcomes.append(await task.result) }
    return outcomes
}
