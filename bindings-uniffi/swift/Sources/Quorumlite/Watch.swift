internal import QuorumliteFFI

/// The results of a live query: `for try await rows in node.watch(sql) { ... }`.
///
/// Each iteration has its own live query. It stops on an error or cancellation, or when the
/// iterator is released, as by `break` or `return`.
public struct Watch: AsyncSequence, Sendable {
    public typealias Element = Rows

    // Each batch of this stream is a whole result.
    let stream: RowStream

    public func makeAsyncIterator() -> Iterator { Iterator(base: stream.makeAsyncIterator()) }

    public struct Iterator: AsyncIteratorProtocol {
        var base: RowStream.Iterator

        /// Waits for a result that differs from the previous one. Returns nil after an error.
        ///
        /// - Throws: `QuorumliteError`, `CancellationError`.
        public mutating func next() async throws -> Rows? {
            do {
                return try await base.batch()
            } catch {
                base.end()
                throw error
            }
        }
    }
}

extension Database {
    /// A live query: yields its result at once, and again whenever a write on any node has changed
    /// it. A slow consumer gets only the newest result and never delays writes.
    ///
    /// The iteration throws `sql` if the query is invalid, or becomes invalid after a schema
    /// change; `forbidden` if the statement writes; `closed` if the node closes.
    ///
    /// ```swift
    /// for try await rows in node.watch("SELECT name FROM person") {
    ///     print(rows.count)
    /// }
    /// ```
    public func watch(_ sql: String, _ params: Params = []) -> Watch {
        let statement = Statement(sql, params)
        let stream = RowStream { [native] in
            try await cancellable(
                abandoned: { (stream: NativeStream) in stream.end() },
                { try await native.watch(statement: statement.native, cancellation: $0) })
        }
        return Watch(stream: stream)
    }
}
