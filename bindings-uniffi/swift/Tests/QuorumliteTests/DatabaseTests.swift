import Foundation
import XCTest

@testable import Quorumlite

/// The Swift API of databases and migrations. The core tests their guarantees.
final class DatabaseTests: NodeTestCase {
    func testADatabaseKnowsItsNodeAndKeepsItOpen() async throws {
        func create() async throws -> Database {
            let node = try await Quorumlite.open(Config(directory: directory()))
            XCTAssertEqual(node.name, "main")
            XCTAssertTrue(node.node === node)
            return try await node.createDatabase("users/ann")
        }
        let ann = try await create()
        XCTAssertEqual(ann.name, "users/ann")
        XCTAssertFalse(ann is Node)
        try await ann.execute("CREATE TABLE t(v)")
        try await ann.node.shutdown()
        try await assertFails("Closed") { try await ann.query("SELECT 1") }
    }

    func testTheOutboxSessionsAndLiveQueriesUseTheirDatabase() async throws {
        let ann = try await standalone().createDatabase("users/ann")
        try await ann.session().execute("CREATE TABLE t(v)")
        try await ann.outbox.add("INSERT INTO t VALUES (1)")
        try await ann.outbox.flush()
        let rows = try await ann.watch("SELECT v FROM t").first { _ in true }
        XCTAssertEqual(rows?.values, [[1]])
    }

    func testAFailingFunctionDoesNotStopTheOtherDatabases() async throws {
        struct NotForBob: Error {}
        let node = try await standalone()
        let names = ["users/ann", "users/bob", "users/cat"]
        for name in names { try await node.createDatabase(name) }
        let migration = Migration(1, "t") { tx in
            try await tx.execute("CREATE TABLE t(v)")
            if tx.database == "users/bob" { throw NotForBob() }
        }
        let error = try await failure {
            try await node.migrateDatabases("users/*", migrations: [migration])
        }
        let message = try XCTUnwrap(error as? QuorumliteError).message
        XCTAssertTrue(message.contains("users/bob") && message.contains("NotForBob"), message)
        var tables: [Int] = []
        for name in names {
            tables.append(try await node.database(name).query("PRAGMA table_info(t)").count)
        }
        XCTAssertEqual(tables, [1, 0, 1])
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
