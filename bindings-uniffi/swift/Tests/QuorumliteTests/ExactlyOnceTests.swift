import Foundation
import XCTest

@testable import Quorumlite

private let insert = "INSERT INTO t(v) VALUES (?)"

/// Idempotency keys and queued writes.
final class ExactlyOnceTests: NodeTestCase {
    private func table() async throws -> Node {
        let node = try await standalone()
        try await node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
        return node
    }

    func testARepeatedKeyReturnsTheFirstResult() async throws {
        let node = try await table()
        let first = try await node.execute(insert, ["a"], key: "k")
        let again = try await node.execute(insert, ["a"], key: "k")
        XCTAssertEqual(first.index, again.index)
        XCTAssertEqual(first.lastInsertRowid, again.lastInsertRowid)
        for _ in 0..<2 {
            try await node.executeBatch([Statement(insert, ["b"])], key: "batch")
        }
        do {
            try await node.execute(insert, ["c"], key: "k")
            XCTFail("another write has the same key")
        } catch let error as QuorumliteError {
            XCTAssertEqual(error.code, "CONFIG_KEY_REUSED")
        }
        let rows = try await node.query("SELECT * FROM t")
        XCTAssertEqual(rows.count, 2)
    }

    func testATransactionWithAKeyCommitsOnce() async throws {
        let node = try await table()
        try await node.transaction(key: "k") { tx in _ = try await tx.execute(insert, [1]) }
        do {
            try await node.transaction(key: "k") { tx in _ = try await tx.execute(insert, [1]) }
            XCTFail("it has committed before")
        } catch let error as QuorumliteError {
            XCTAssertEqual(error.code, "ALREADY_COMMITTED")
        }
        let rows = try await node.query("SELECT * FROM t")
        XCTAssertEqual(rows.count, 1)
    }

    func testQueuedWritesHaveSeparateResults() async throws {
        let node = try await table()
        var writes: [QueuedWrite] = []
        for i in 0..<1000 {
            writes.append(try await node.enqueue(insert, [i]))
        }
        let wrong = try await node.enqueue("INSERT INTO nowhere VALUES (1)", timeout: 60)
        let flushed: Void? = try? await node.flush(timeout: 30)
        XCTAssertNil(flushed, "nobody has waited for the wrong write")
        for (i, write) in writes.enumerated() {
            let result = try await write.wait()
            XCTAssertEqual(result.lastInsertRowid, Int64(i + 1))
        }
        do {
            try await wrong.wait()
            XCTFail("there is no such table")
        } catch let error as QuorumliteError {
            XCTAssertEqual(error.code, "SQLITE_ERROR")
        }
    }
}
