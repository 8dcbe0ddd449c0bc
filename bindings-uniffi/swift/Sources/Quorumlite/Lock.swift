import Foundation
internal import QuorumliteFFI

/// A lock acquired by `Node.lock`. It is renewed in the background until it is released or
/// deallocated, or its node closes.
public final class Lock: Sendable {
    private let native: NativeLock
    /// The lock's name.
    public let name: String

    init(_ name: String, _ native: NativeLock) {
        self.name = name
        self.native = native
    }

    /// The fencing token: greater than that of every earlier holder.
    public var token: UInt64 { native.token() }

    /// A fencing statement: add it to a batch or transaction, which then fails with `LOCK_LOST` if
    /// the lock was released or taken over.
    public var guardSQL: String { native.guardSql() }

    /// Whether the lock is certainly held, checked locally. Once false, it stays false.
    public var isHeld: Bool { native.isHeld() }

    /// Waits until the lock is lost or released, or its node closes.
    public func lost() async throws {
        _ = try await cancellable { [native] in try await native.lost(cancellation: $0) }
    }

    /// Releases the lock, even in a cancelled task. Idempotent.
    ///
    /// - Throws: `conflict` if the lock was already lost (`LOCK_LOST`), so another holder may have
    ///   had it.
    public func release() async throws {
        let outcome = await Task { [native] in try await native.release() }.result
        if case .failure(let error) = outcome { throw QuorumliteError(any: error) }
    }
}

/// From `Node.watchLock`: a lock's holder (nil if free), then each change until the node closes.
public struct LockHolders: AsyncSequence, Sendable {
    public typealias Element = LockHolder?

    let node: Node
    let name: String

    public func makeAsyncIterator() -> Iterator { Iterator(node: node, name: name) }

    public struct Iterator: AsyncIteratorProtocol {
        let node: Node
        let name: String
        var started = false
        var known: UInt64?

        /// Waits for the next change.
        public mutating func next() async throws -> LockHolder?? {
            let holder: LockHolder?
            if started {
                do {
                    let state = try await cancellable { [native = node.native, name, known] in
                        try await native.nextLockHolder(name: name, known: known, cancellation: $0)
                    }
                    holder = state.holder.map { LockHolder($0) }
                } catch QuorumliteError.closed {
                    return .none
                }
            } else {
                holder = try await node.lockHolder(name)
            }
            (started, known) = (true, holder?.token)
            return .some(holder)
        }
    }
}

extension Node {
    /// Acquires the cluster-wide lock `name`, waiting while it is held. The lock is not reentrant.
    /// A task that is cancelled while waiting holds nothing.
    ///
    /// ```swift
    /// let lock = try await node.lock("cleanup", ttl: 30)
    /// // The guard makes the batch fail if the lock was lost.
    /// try await node.executeBatch([
    ///     Statement(lock.guardSQL), "DELETE FROM person WHERE name IS NULL",
    /// ])
    /// try await lock.release()
    /// ```
    ///
    /// - Parameters:
    ///   - ttl: How long the lock stays held after its last renewal; 15 seconds by default.
    ///   - timeout: How long to wait before failing with `TIMEOUT`.
    /// - Throws: `QuorumliteError`:
    ///   - `timeout` if the lock was not acquired in time (`TIMEOUT`).
    ///   - `config` if the name or the time to live is out of range (`CONFIG_INVALID`).
    public func lock(
        _ name: String, ttl: TimeInterval? = nil, timeout: TimeInterval? = nil
    ) async throws -> Lock {
        guard let lock = try await acquire(name, ttl, timeout, wait: true) else {
            throw CancellationError()
        }
        return lock
    }

    /// Like `lock`, but returns nil if the lock is held.
    ///
    /// - Throws: `QuorumliteError`:
    ///   - `config` if the name or the time to live is out of range (`CONFIG_INVALID`).
    ///   - `timeout` if the cluster did not answer in time.
    public func tryLock(
        _ name: String, ttl: TimeInterval? = nil, timeout: TimeInterval? = nil
    ) async throws -> Lock? {
        try await acquire(name, ttl, timeout, wait: false)
    }

    /// Runs `body` under a `lock` and always releases it.
    ///
    /// - Throws: `QuorumliteError`:
    ///   - `timeout` if the lock was not acquired in time (`TIMEOUT`).
    ///   - `conflict` if the lock was lost before the work ended (`LOCK_LOST`).
    @discardableResult
    public func withLock<T: Sendable>(
        _ name: String, ttl: TimeInterval? = nil, timeout: TimeInterval? = nil,
        isolation: isolated (any Actor)? = #isolation,
        _ body: (Lock) async throws -> T
    ) async throws -> T {
        let lock = try await lock(name, ttl: ttl, timeout: timeout)
        let result: T
        do {
            result = try await body(lock)
        } catch {
            try? await lock.release()
            throw error
        }
        try await lock.release()
        return result
    }

    /// Streams a lock's holder and each change until the node closes. Brief holders may be missed.
    ///
    /// The iteration throws `config` if the name is not 1 to 255 bytes long (`CONFIG_INVALID`).
    public func watchLock(_ name: String) -> LockHolders { LockHolders(node: self, name: name) }

    private func acquire(
        _ name: String, _ ttl: TimeInterval?, _ timeout: TimeInterval?, wait: Bool
    ) async throws -> Lock? {
        let attempt = try await cancellable { [native] in
            try await native.takeLock(
                name: name, ttl: ttl, timeout: timeout, wait: wait, cancellation: $0)
        }
        return attempt.lock.map { Lock(name, $0) }
    }
}
