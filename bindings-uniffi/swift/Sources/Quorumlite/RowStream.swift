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
            case reading(NativeStream, Direct)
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
            if case .notStarted(let rows) = state {
                let stream = try await rows.start()
                state = .reading(stream, Direct(key: stream.sqlKey(), of: stream))
            }
            guard case .reading(let stream, let direct) = state else { return nil }
            do {
                return try await direct.run(.nextRows, reading: { $0.nextRows() })
            } catch let error as CancellationError {
                // Also for the copies of this iterator, because a batch may be lost.
                stream.end()
                throw error
            }
        }

        mutating func end() {
            (state, rest) = (.ended, nil)
        }
    }
}
