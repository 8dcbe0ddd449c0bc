import Foundation
internal import QuorumliteFFI

/// Awaits a native call. If the task is cancelled, this calls `cancel` and throws
/// `CancellationError` immediately. The native call continues, because UniFFI does not propagate
/// cancellation and a write must not be interrupted. Its result then goes to `abandoned`.
func detachable<T: Sendable>(
    onCancel cancel: @escaping @Sendable () -> Void = {},
    abandoned: @escaping @Sendable (T) async -> Void = { _ in },
    _ call: @escaping @Sendable () async throws -> T
) async throws -> T {
    let waiting = OnceContinuation<T>()
    return try await withTaskCancellationHandler {
        try await withCheckedThrowingContinuation { continuation in
            guard waiting.begin(continuation) else {
                // Cancelled before the call: nothing is sent.
                continuation.resume(throwing: CancellationError())
                return
            }
            // Not a child of the current task, so it is not cancelled with it.
            Task {
                let outcome: Result<T, any Error>
                do {
                    outcome = .success(try await call())
                } catch {
                    outcome = .failure(QuorumliteError(any: error))
                }
                if !waiting.end(outcome), case .success(let value) = outcome {
                    await abandoned(value)
                }
            }
        }
    } onCancel: {
        // Before `cancel`, which could make the call fail with a different error.
        _ = waiting.end(.failure(CancellationError()))
        cancel()
    }
}

/// Like `detachable`, but cancelling the task also cancels `call`, which then returns nil.
func cancellable<T: Sendable>(
    abandoned: @escaping @Sendable (T) async -> Void = { _ in },
    _ call: @escaping @Sendable (Cancellation) async throws -> T?
) async throws -> T {
    let cancellation = Cancellation()
    let outcome = try await detachable(
        onCancel: { cancellation.cancel() },
        abandoned: { if let value = $0 { await abandoned(value) } },
        { try await call(cancellation) }
    )
    guard let outcome else { throw CancellationError() }
    return outcome
}

/// Like `detachable`, for synchronous calls.
func mapErrors<T>(_ call: () throws -> T) throws -> T {
    do {
        return try call()
    } catch {
        throw QuorumliteError(any: error)
    }
}

/// A continuation that is resumed once, by the outcome or by the cancellation, whichever is first.
private final class OnceContinuation<T: Sendable>: @unchecked Sendable {
    private enum State {
        case notStarted
        case waiting(CheckedContinuation<T, any Error>)
        case ended
    }

    // Guards `state`; never held while a continuation is resumed.
    private let lock = NSLock()
    private var state = State.notStarted

    /// Returns false if the wait has already ended.
    func begin(_ continuation: CheckedContinuation<T, any Error>) -> Bool {
        lock.withLock {
            guard case .notStarted = state else { return false }
            state = .waiting(continuation)
            return true
        }
    }

    /// Returns whether this call ended the wait.
    func end(_ outcome: Result<T, any Error>) -> Bool {
        let before = lock.withLock {
            let before = state
            state = .ended
            return before
        }
        switch before {
        case .notStarted: return true
        case .ended: return false
        case .waiting(let continuation):
            continuation.resume(with: outcome)
            return true
        }
    }
}
