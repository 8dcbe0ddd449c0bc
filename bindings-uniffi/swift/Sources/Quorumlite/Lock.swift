import Foundation
internal import QuorumliteFFI

/// A lock that was taken by `Node.lock`. It is renewed in the background until it is released or let go
/// of, or its node is shut down.
public final class Lock: Sendable {
    private let native: NativeLock
    /// Its name.
    public let name: String

    init(_ name: String, _ native: NativeLock) {
        self.name = name
        self.native = native
    }

    /// The fencing token: greater than that of every earlier holder.
    public var token: UInt64 { native.token() }

    /// A statement that fails (`LOCK_LOST`) once the lock is released or somebody else has taken it. A
    /// batch or a transaction that has it is applied only while that is not so.
    public var guardSQL: String { native.guardSql() }

    /// Whether it is held for certain; once it is not, it never is again. Asks nobody.
    public var isHeld: Bool { native.isHeld() }

    /// Waits until it is held no longer: lost, released, or closed with its node.
    public func lost() async throws {
        _ = try await endable { [native] in try await native.lost(cancellation: $0) }
    }

    /// Releases it, also in a task that is cancelled. Doing so again is harmless.
    ///
    /// - Throws: `QuorumliteError.conflict` (`LOCK_LOST`) where it had been lost before, so that somebody
    ///   else may have had it meanwhile.
    public func release() async throws {
        let outcome = await Task { [native] in try await native.release() }.result
        if case .failure(let error) = outcome { throw QuorumliteError(any: error) }
    }
}

/// Who holds a lock.
public struct LockHolder: Sendable, Hashable {
    /// The node on which it was taken.
    public let nodeId: String
    /// Its fencing token.
    public let token: UInt64
}

extension LockHolder {
    init?(_ state: LockState) {
        guard let holder = state.holder else { return nil }
        self.init(nodeId: holder.nodeId, token: holder.token)
    }
}

/// What `Node.watchLock` gives: who holds a lock (nil: nobody), and then each change. It ends with its node.
public struct LockHolders: AsyncSequence, Sendable {
    public typealias Element = LockHolder?

    let node: Node
    let name: String

    public func makeAsyncIterator() -> Iterator { Iterator(node: node, name: name) }

    public struct Iterator: AsyncIteratorProtocol {
        let node: Node
        let name: String
        var hasBegun = false
        var known: UInt64?

        /// Waits for the next change.
        public mutating func next() async throws -> LockHolder?? {
            let holder: LockHolder?
            if hasBegun {
                do {
                    holder = LockHolder(
                        try await endable { [native = node.native, name, known] in
                            try await native.nextLockHolder(
                                name: name, known: known, cancellation: $0)
                        })
                } catch QuorumliteError.closed {
                    return .none
                }
            } else {
                holder = try await node.lockHolder(name)
            }
            (hasBegun, known) = (true, holder?.token)
            return .some(holder)
        }
    }
}

extension Node {
    /// Takes the lock `name`, of which there is one in the whole cluster, and waits while somebody else
    /// has it. It is not reentrant. A task that is cancelled meanwhile holds nothing.
    ///
    /// - Parameters:
    ///   - ttl: For how many seconds it stays taken after its holder was last heard of; 15 by default.
    ///   - timeout: How long to wait for it (`TIMEOUT_LOCK`).
    public func lock(
        _ name: String, ttl: TimeInterval? = nil, timeout: TimeInterval? = nil
    ) async throws -> Lock {
        guard let lock = try await take(name, ttl, timeout, wait: true) else {
            throw CancellationError()
        }
        return lock
    }

    /// As `lock`, but gives nil where somebody else has it.
    public func tryLock(
        _ name: String, ttl: TimeInterval? = nil, timeout: TimeInterval? = nil
    ) async throws -> Lock? {
        try await take(name, ttl, timeout, wait: false)
    }

    /// Takes a `lock`, hands it to `body`, and releases it however that ends. Throws `LOCK_LOST` where
    /// it was lost before `body` returned.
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

    /// Who holds the lock `name`, as fresh as a read; nil where nobody does.
    public func lockHolder(_ name: String) async throws -> LockHolder? {
        LockHolder(try await detachable { [native] in try await native.lockHolder(name: name) })
    }

    /// Follows who holds the lock `name`. One who comes and goes quickly may be left out.
    public func watchLock(_ name: String) -> LockHolders { LockHolders(node: self, name: name) }

    private func take(
        _ name: String, _ ttl: TimeInterval?, _ timeout: TimeInterval?, wait: Bool
    ) async throws -> Lock? {
        let attempt = try await endable { [native] in
            try await native.takeLock(
                name: name, ttl: ttl, timeout: timeout, wait: wait, cancellation: $0)
        }
        return attempt.lock.map { Lock(name, $0) }
    }
}
