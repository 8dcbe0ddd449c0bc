import Foundation
import XCTest

@testable import Quorumlite

/// The Swift API of locks. The core tests their guarantees.
final class LockTests: NodeTestCase {
    func testALockIsHeldForItsClosureAndGuardsWrites() async throws {
        let node = try await standalone()
        var holders = node.watchLock("job").makeAsyncIterator()
        var seen = [try await holders.next()]
        let lock = try await node.withLock("job", ttl: 3600) { lock in
            seen.append(try await holders.next())
            let other = try await node.tryLock("job")
            XCTAssertTrue(lock.isHeld && other == nil)
            try await node.executeBatch([Statement(lock.guardSQL), "CREATE TABLE t(v)"])
            return lock
        }
        try await lock.lost()
        do {
            try await node.execute(lock.guardSQL)
            XCTFail("it is not fenced")
        } catch let error as QuorumliteError {
            XCTAssertEqual(error.code, "LOCK_LOST")
        }
        try await node.withLock("other", ttl: 3600) { _ in
            let waiter = Task { try await node.lock("other", ttl: 3600) }
            _ = try await node.tryLock("other")
            waiter.cancel()
            _ = await waiter.result
        }
        let next = try await node.withLock("other") { $0.token }
        XCTAssertGreaterThan(next, lock.token)
        seen.append(try await holders.next())
        try await node.shutdown()
        seen.append(try await holders.next())
        XCTAssertEqual(seen.map { $0.map { $0?.token ?? 0 } }, [0, lock.token, 0, nil])
    }
}
