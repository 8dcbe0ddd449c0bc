import Foundation
import XCTest

@testable import Quorumlite

/// The Swift API of locks and migrations. The core tests their guarantees.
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

    func testDatabasesAreCreatedMigratedAndDropped() async throws {
        let (node, folder) = (try await standalone(), try directory())
        try "CREATE TABLE t(v)".write(
            toFile: folder + "/1_t.sql", atomically: true, encoding: .utf8)
        let ann = try await node.createDatabase("users/ann", migrations: folder)
        try await ann.execute("INSERT INTO t VALUES (1)")
        try await node.createDatabase("users/bob")
        let migrated = try await node.migrateDatabases("users/*", migrations: folder)
        let rows = try await node.database("users/bob").query("SELECT * FROM t")
        XCTAssertEqual([migrated, rows.count], [1, 0])
        try await node.dropDatabase("users/bob")
        let names = try await node.databases()
        XCTAssertEqual(names, ["main", "users/ann"])
    }

    func testMigrationsFromSQLCallbacksAndFiles() async throws {
        struct TestError: Error {}
        let node = try await standalone()
        let both = [
            Migration(1, "t", sql: "CREATE TABLE t(v)"),
            Migration(2, "fill") { try await $0.execute("INSERT INTO t VALUES (1)") },
        ]
        let dryRun = try await node.migrate(both, dryRun: true)
        let done = try await node.migrate(both)
        XCTAssertEqual([dryRun.pending, dryRun.applied, done.applied], [[1, 2], [], [1, 2]])
        let fails = Migration(3, "fails") {
            try await $0.execute("DROP TABLE t")
            throw TestError()
        }
        do {
            try await node.migrate(both + [fails])
            XCTFail("it did not fail")
        } catch is TestError {}
        let rows = try await node.query("SELECT * FROM t")
        let holder = try await node.lockHolder("quorumlite_migrations")
        XCTAssertTrue(rows.count == 1 && holder == nil)
        let folder = try directory()
        try "CREATE TABLE t(v)\n".write(
            toFile: folder + "/001_t.sql", atomically: false, encoding: .utf8)
        let older = try await node.migrate(folder: folder)
        XCTAssertEqual(older.newer, [2])
    }
}
