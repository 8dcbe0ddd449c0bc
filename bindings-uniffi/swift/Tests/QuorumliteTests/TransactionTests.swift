import Foundation
import XCTest

@testable import Quorumlite

@discardableResult
private func add(_ tx: Transaction) async throws -> Int {
    let n: Int = try await tx.query("SELECT v FROM t WHERE id = ?", [1])[0].get(0)
    try await tx.execute("UPDATE t SET v = :v WHERE id = 1", ["v": n + 1])
    return n
}

final class TransactionTests: NodeTestCase {
    private func createCounter(_ node: Node) async throws {
        try await node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
        try await node.execute("INSERT INTO t VALUES (1, 0)")
    }

    private func value(_ node: Node) async throws -> Int {
        try await node.query("SELECT v FROM t WHERE id = 1")[0].get(0)
    }

    func testAReadOnlyTransactionStreamsItsSnapshot() async throws {
        let node = try await standalone()
        try await createCounter(node)
        var seen: [Value] = []
        try await node.transaction(readOnly: true) { tx in
            _ = try await tx.query("SELECT v FROM t")
            try await node.execute("UPDATE t SET v = 1")
            for try await row in tx.queryStream("SELECT v FROM t WHERE id = ?", [1]) {
                seen.append(row[0])
            }
        }
        XCTAssertEqual(seen, [0])
    }

    func testRowsHaveDeclaredTypes() async throws {
        let node = try await standalone()
        try await createCounter(node)
        let rows = try await node.query("SELECT id, id + 1 FROM t")
        XCTAssertEqual(rows.declaredTypes, ["INTEGER", nil])
        let deleted = try await node.execute("DELETE FROM t RETURNING v, id")
        XCTAssertEqual(deleted.rows.declaredTypes, [nil, "INTEGER"])
    }

    func testUncommittedWritesAreIsolated() async throws {
        let node = try await standalone()
        try await createCounter(node)
        var kept: Transaction?
        let given = try await node.transaction { tx in
            kept = tx
            XCTAssertNil(tx.index)
            let result = try await tx.execute("INSERT INTO t(v) VALUES (?) RETURNING v", ["a"])
            XCTAssertEqual(result.rowsAffected, 1)
            XCTAssertEqual(result.lastInsertRowid, 2)
            XCTAssertEqual(result.rows.values, [["a"]])
            let batch = try await tx.executeBatch([
                "INSERT INTO t(v) VALUES (1)", Statement("SELECT ?", [2]),
            ])
            XCTAssertEqual(batch.count, 2)
            let outside = try await node.query("SELECT * FROM t")
            XCTAssertEqual(outside.count, 1)
            return try await tx.query("SELECT * FROM t").count
        }
        XCTAssertEqual(given, 3)
        XCTAssertEqual(kept?.index, try node.status().appliedIndex)
        let rows = try await node.query("SELECT * FROM t")
        XCTAssertEqual(rows.count, 3)
    }

    func testConcurrentIncrementsAreNotLost() async throws {
        let nodes = try await cluster().nodes
        try await createCounter(nodes[0])
        for node in nodes {
            _ = try await node.query("SELECT 1", consistency: .linearizable)
        }
        let callers = (0..<8).map { i in
            Task {
                var seen: [Int] = []
                for _ in 0..<5 {
                    seen.append(
                        try await nodes[i % 3].transaction(retries: 100, mode: .optimistic) { tx in
                            try await add(tx)
                        })
                }
                return seen
            }
        }
        var seen: [Int] = []
        for caller in callers {
            seen += try await caller.value
        }
        XCTAssertEqual(seen.sorted(), Array(0..<40))
    }

    func testConflictsAreRetriedUpToTheLimit() async throws {
        let node = try await standalone()
        try await createCounter(node)
        var runs = 0
        let seen = try await node.transaction(mode: .optimistic) { tx in
            let n = try await add(tx)
            runs += 1
            if runs == 1 { try await node.execute("UPDATE t SET v = 10 WHERE id = 1") }
            return n
        }
        XCTAssertEqual([runs, seen], [2, 10])
        try await assertFails("Conflict", "CONFLICT") {
            try await node.transaction(retries: 0, mode: .optimistic) { tx in
                try await add(tx)
                try await node.execute("UPDATE t SET v = 20 WHERE id = 1")
            }
        }
        let left = try await value(node)
        XCTAssertEqual(left, 20)
    }

    func testManyRowsOneRowAndOneValue() async throws {
        struct Item: Decodable, Equatable { let v: String }
        let node = try await standalone()
        try await createCounter(node)
        try await node.transaction { tx in
            let added = try await tx.executeMany("INSERT INTO t(v) VALUES (?)", [["a"], ["b"]])
            XCTAssertEqual(added.rowsAffected, 2)
            let select = "SELECT v, id FROM t WHERE id > ? ORDER BY id"
            let items = try await tx.query(select, [1], as: Item.self)
            XCTAssertEqual(items, [Item(v: "a"), Item(v: "b")])
            let item = try await tx.queryOne(select, [1], as: Item.self)
            XCTAssertEqual(item, Item(v: "a"))
            let row = try await tx.queryOne(select, [2])
            XCTAssertEqual(row?.values, ["b", 3])
            let value: String? = try await tx.queryValue(select, [2])
            XCTAssertEqual(value, "b")
            let missing = try await tx.queryOne(select, [3])
            XCTAssertNil(missing)
        }
    }

    func testNoWriteWaitsForAnEnclosingTransaction() async throws {
        let node = try await standalone()
        try await createCounter(node)
        let other = try await node.createDatabase("other")
        let (sql, file) = ("DELETE FROM t", try directory() + "/none")
        let writes: [@Sendable () async throws -> Void] = [
            { try await node.execute(sql) },
            { try await node.executeBatch([Statement(sql)]) },
            { try await node.executeMany(sql, [[]]) },
            { try await node.executeScript(sql) },
            { try await node.executeScriptFile(file) },
            { try await node.load(file) },
            { try await node.load(from: { nil }) },
            { try await node.migrate([Migration(9, "empty", sql: sql)]) },
            { try await node.transaction { _ in } },
            { try await other.transaction { _ in _ = try await node.execute(sql) } },
        ]
        let body: @Sendable (Transaction) async throws -> Void = { tx in
            try await add(tx)
            for write in writes { try await assertFails("Config", "CONFIG_DEADLOCK", write) }
            try await node.transaction(readOnly: true) { _ = try await $0.query("SELECT v FROM t") }
        }
        try await node.transaction(body)
        try await node.migrate([Migration(1, "add", body)])
        let left = try await value(node)
        XCTAssertEqual(left, 2)
    }

    func testAnErrorRollsBackAndIsRethrown() async throws {
        struct TestError: Error {}
        let node = try await standalone()
        try await createCounter(node)
        let error = try await failure {
            try await node.transaction { tx in
                try await add(tx)
                throw TestError()
            }
        }
        XCTAssertTrue(error is TestError, "\(error)")
        let left = try await value(node)
        XCTAssertEqual(left, 0)
    }

    func testACancelledTaskRollsBack() async throws {
        let node = try await standalone()
        try await createCounter(node)
        // More transactions than permits: each must release its permit when cancelled.
        for i in 0..<257 {
            let (begun, begin) = AsyncStream.makeStream(of: Void.self)
            let task = Task {
                defer { begin.finish() }
                try await node.transaction(timeout: 30, idleTimeout: 60) { tx in
                    try await add(tx)
                    begin.finish()
                    if i % 2 == 0 {
                        _ = try await tx.query(endless)
                    } else {
                        try await Task.sleep(nanoseconds: 60_000_000_000)
                    }
                }
            }
            for await _ in begun {}
            task.cancel()
            guard case .failure(is CancellationError) = await task.result else {
                return XCTFail("it was not cancelled")
            }
        }
        let left = try await value(node)
        XCTAssertEqual(left, 0)
    }

    func testTransactionOptions() async throws {
        let node = try await standalone()
        try await createCounter(node)
        try await node.transaction(readOnly: true, consistency: .linearizable, timeout: 60) { tx in
            let before = try await tx.query("SELECT v FROM t")
            try await node.execute("UPDATE t SET v = 1")
            let after = try await tx.query("SELECT v FROM t")
            XCTAssertEqual(before, after)
            try await assertFails("Forbidden") { try await tx.execute("UPDATE t SET v = 2") }
        }
        let seen = try await node.transaction(mode: .immediate, totalTimeout: 9) { tx in
            try await add(tx)
        }
        XCTAssertEqual(seen, 1)
    }
}
