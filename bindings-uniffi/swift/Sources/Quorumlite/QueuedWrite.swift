internal import QuorumliteFFI

/// A write queued by `Database.enqueue`. It runs even if this handle is discarded.
public struct QueuedWrite: Sendable {
    let native: NativeQueuedWrite

    /// Waits for the write, and returns its result or throws its error.
    ///
    /// - Throws: `QuorumliteError` as for `Database.execute`, except that the write is retried
    ///   without a timeout.
    @discardableResult
    public func wait() async throws -> ExecuteResult {
        ExecuteResult(try await detachable { [native] in try await native.result() })
    }
}
