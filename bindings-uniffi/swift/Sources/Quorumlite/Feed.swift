import Foundation
internal import QuorumliteFFI

/// A consumer from `Database.feed`: `for try await commit in feed { ... }`. One consumer of a feed
/// is active in the cluster, and the others are standbys.
///
/// All iterations share one position. To receive unacknowledged commits again, close this consumer
/// and open another. A consumer that is deallocated closes in the background.
public final class Feed: Sendable {
    private let native: NativeFeed
    /// The feed's name.
    public let name: String

    init(_ name: String, _ native: NativeFeed) {
        self.name = name
        self.native = native
    }

    /// Waits for the next commit. A standby waits until it is active. Returns nil after `timeout`
    /// seconds, if given, and once this consumer is closed.
    ///
    /// **Cancellation closes this consumer**, so that it cannot skip a commit that was about to be
    /// returned.
    ///
    /// - Throws: `conflict` (`CONFLICT_FEED`) if this consumer became inactive with unacknowledged
    ///   commits. Discard them: the next call continues after the last acknowledgement. `config` if
    ///   the feed discarded its changes (`CONFIG_FEED_LOST`) or was dropped. `closed` if the node
    ///   closes.
    public func next(timeout: TimeInterval? = nil) async throws -> Commit? {
        do {
            let commit = try await detachable { [native] in
                try await native.next(timeout: timeout)
            }
            return commit.map { Commit($0) }
        } catch let error as CancellationError {
            native.end()
            throw error
        }
    }

    /// Durably acknowledges all commits up to `position`, which deletes them. Idempotent.
    ///
    /// - Throws: `conflict` (`CONFLICT_FEED`) if this consumer is not the active one, `config` if
    ///   the feed has not reached `position`, or `closed`.
    public func ack(_ position: UInt64) async throws {
        try await detachable { [native] in try await native.ack(position: position) }
    }

    /// A statement that acknowledges all commits up to `position`. The other writes of its batch or
    /// transaction take effect exactly once, because it fails with `CONFLICT_FEED` if this consumer
    /// is no longer active or `position` is already acknowledged.
    ///
    /// - Throws: `QuorumliteError`:
    ///   - `conflict` if this consumer is a standby (`CONFLICT_FEED`).
    ///   - `closed` if this consumer is closed.
    public func ackStatement(_ position: UInt64) throws -> String {
        try mapErrors { try native.ackStatement(position: position) }
    }

    /// Whether this consumer is closed.
    public var isClosed: Bool { native.isClosed() }

    /// Closes this consumer, even in a cancelled task, and waits until a standby can take over. The
    /// feed keeps recording. Idempotent.
    public func close() async {
        await Task { [native] in await native.shutdown() }.value
    }
}

extension Feed: AsyncSequence {
    public typealias Element = Commit

    public func makeAsyncIterator() -> Iterator { Iterator(feed: self) }

    public struct Iterator: AsyncIteratorProtocol {
        let feed: Feed

        /// Calls `Feed.next` without a timeout.
        public mutating func next() async throws -> Commit? { try await feed.next() }
    }
}

/// An HTTP endpoint to which the cluster sends the changes of a feed.
public struct Webhook: Sendable, Hashable {
    /// An `http` or `https` URL.
    public var url: String
    /// The name of the signing secret in each node's `Config.credentials`.
    public var credential: String?
    /// The format of the request body.
    public var format: WebhookFormat

    public init(url: String, credential: String? = nil, format: WebhookFormat = .rqlite) {
        self.url = url
        self.credential = credential
        self.format = format
    }

    var native: QuorumliteFFI.Webhook {
        .init(url: url, credential: credential, format: format.rawValue)
    }
}

/// The JSON format of a webhook request.
public enum WebhookFormat: String, Sendable, Hashable, CaseIterable {
    /// The format of rqlite's change data capture.
    case rqlite
    /// Debezium's change events.
    case debezium
}

extension Database {
    /// Creates the feed `name`, which records each later change until it is acknowledged. Does
    /// nothing if the feed exists with the same definition, so every instance may call it at start.
    ///
    /// - Parameters:
    ///   - tables: The tables to report; by default all, including future ones.
    ///   - snapshot: Starts the feed with the existing schema and rows.
    ///   - maxBytes: The limit on unacknowledged changes; 1 GiB by default. A write that would
    ///     exceed it fails with `BUSY_FEED_FULL`.
    ///   - webhook: Where the cluster sends the changes. Without it, consume them with `feed`.
    ///   - databases: Names or patterns of the databases to follow instead of `main`, including
    ///     future ones.
    ///   - lossy: Lets such a write succeed instead, and loses the feed with all its changes.
    /// - Throws: `config` if the definition is invalid (`CONFIG_FEED`) or differs from the existing
    ///   one (`CONFIG_EXISTS`), or the feed is lost (`CONFIG_FEED_LOST`).
    public func createFeed(
        _ name: String,
        tables: [String]? = nil,
        snapshot: Bool = false,
        maxBytes: UInt64? = nil,
        webhook: Webhook? = nil,
        databases: [String]? = nil,
        lossy: Bool = false
    ) async throws {
        try await detachable { [native] in
            try await native.createFeed(
                name: name, tables: tables, snapshot: snapshot, maxBytes: maxBytes,
                webhook: webhook?.native, databases: databases, lossy: lossy)
        }
    }

    /// Opens a consumer of the feed `name`, which starts after the last acknowledgement. If another
    /// consumer is active, this returns a standby.
    ///
    /// ```swift
    /// try await node.createFeed("audit", tables: ["person"])
    /// let feed = try await node.feed("audit")
    /// for try await commit in feed {
    ///     print(commit.changes)
    ///     try await feed.ack(commit.position)
    /// }
    /// ```
    ///
    /// - Throws: `config` if there is no such feed (`CONFIG_FEED_UNKNOWN`), or it has a webhook.
    public func feed(_ name: String) async throws -> Feed {
        let consumer: NativeFeed = try await cancellable { [native] in
            try await native.feed(name: name, cancellation: $0)
        }
        return Feed(name, consumer)
    }
}
