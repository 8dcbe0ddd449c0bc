internal import QuorumliteFFI

/// Something that has happened on a node or in its cluster.
public struct Event: Sendable, Hashable {
    /// `leader_changed`, `member_joined`, `member_removed`, `member_changed`, `peer_unreachable`,
    /// `peer_reachable`, `stopped`, `halted`, `resumed`, `command_voided`, `diverged`,
    /// `snapshot_begun`, `snapshot_installed`, `backup_made`, `backup_failed` or `missed`.
    public let kind: String
    /// The node that it is about.
    public let nodeId: String?
    /// The Raft term in which a node leads.
    public let term: UInt64?
    /// The log index of the command that is halted or was taken back.
    public let index: UInt64?
    /// How many events were lost, since nobody came for them, where the kind is `missed`.
    public let missed: UInt64
    /// The same in a sentence, for people.
    public let message: String
}

extension Event {
    init(_ e: QuorumliteFFI.Event) {
        self.init(
            kind: e.kind, nodeId: e.nodeId, term: e.term, index: e.index, missed: e.missed,
            message: e.message)
    }
}

/// The events of `Node.events`: `for await event in try node.events() { ... }`. It ends with its node, and
/// when its task is cancelled. Where it is iterated more than once, each event goes to one of them.
public struct EventStream: AsyncSequence, Sendable {
    public typealias Element = Event

    let native: NativeEvents

    public func makeAsyncIterator() -> Iterator { Iterator(native: native) }

    public struct Iterator: AsyncIteratorProtocol {
        let native: NativeEvents

        /// The next event; nil after the last one.
        public mutating func next() async -> Event? {
            let native = self.native
            let event = try? await detachable(
                onCancel: { native.end() },
                { try await native.next() })
            return event.map { Event($0) }
        }
    }
}
