internal import QuorumliteFFI

/// The rows of `Database.queryStream`: `for try await row in node.queryStream(sql) { ... }`.
///
/// Each iteration runs the query again. The read stops after the last row, on an error or
/// cancellation, or when the iterator is released, as by `break` or `return`.
public struct RowStream: AsyncSequence, Sendable {
    public typealias Element = Row

    let start: @Sendable () async throws -> NativeStream

    public func makeAsyncIterator() -> Iterator { Iterator(state: .notStarted(self)) }

    /// Copies of an iterator share one read: each of its rows comes once, from one of them.
    public struct Iterator: AsyncIteratorProtocol {
        enum State {
            case notStarted(RowStream)
            // The read stops when the last iterator releases this.
            case reading(NativeStream)
            case ended
        }

        var state: State
        // The remaining rows of the current batch.
        private var rest: Rows.Iterator?

        init(state: State) { self.state = state }

        /// The next row; nil after the last one, and after an error.
        ///
        /// - Throws: `QuorumliteError`, `CancellationError`.
        public mutating func next() async throws -> Row? {
            do {
                try Task.checkCancellation()
                if let row = rest?.next() { return row }
                guard let rows = try await batch() else {
                    end()
                    return nil
                }
                rest = rows.makeIterator()
                return rest?.next()
            } catch {
                end()
                throw error
            }
        }

        mutating func batch() async throws -> Rows? {
            let stream: NativeStream
            switch state {
            case .ended: return nil
            case .reading(let begun): stream = begun
            case .notStarted(let rows):
                stream = try await rows.start()
                state = .reading(stream)
            }
            let rows = try await detachable(
                onCancel: { stream.end() },
                { try await stream.nextRows() })
            return rows.map { Rows($0) }
        }

        mutating func end() {
            (state, rest) = (.ended, nil)
        }
    }
}
