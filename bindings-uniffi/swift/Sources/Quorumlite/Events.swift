internal import QuorumliteFFI

/// A sequence of events: `for await event in try node.events() { ... }`. It ends when the node
/// closes or the task is cancelled. With several iterators, each event goes to only one.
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
