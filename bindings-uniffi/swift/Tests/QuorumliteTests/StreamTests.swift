import Foundation
import XCTest

@testable import Quorumlite

/// Rows 1 to `?`.
private let numbers =
    "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT ?) SELECT x FROM c"
private let endlessRows =
    "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT x FROM c"
/// Far above a node's limit on concurrent reads.
private let many = 300

final class StreamTests: NodeTestCase {
    /// Checks that read permits are free: otherwise these reads would fail with `BUSY_LIMIT`.
    private func assertPermitsFree(
        _ node: Node, file: StaticString = #filePath, line: UInt = #line
    ) async throws {
        let rows = try await node.query("SELECT 1")
        XCTAssertEqual(rows.values, [[1]], file: file, line: line)
        for try await row in node.queryStream("SELECT 2") {
            XCTAssertEqual(row.values, [2], file: file, line: line)
        }
    }

    private func all(_ rows: RowStream) async throws -> [[Value]] {
        try await rows.reduce(into: []) { $0.append($1.values) }
    }

    #if os(Linux)
        func testAMillionRowsTakeLittleMemory() async throws {
            func kib(_ name: String) throws -> Int {
                let status = try String(contentsOfFile: "/proc/self/status", encoding: .utf8)
                let line = status.split(separator: "\n").first { $0.hasPrefix(name + ":") }
                return try XCTUnwrap(Int(line?.filter(\.isNumber) ?? ""))
            }
            let node = try await standalone()
            let sql = """
                WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT ?)
                SELECT x, zeroblob(300) FROM c
                """
            // Reset the peak memory counter.
            let before = try kib("VmRSS")
            let peak = try FileHandle(
                forWritingTo: URL(fileURLWithPath: "/proc/self/clear_refs"))
            try peak.write(contentsOf: Data("5".utf8))
            try peak.close()
            var (count, sum) = (0, 0)
            for try await row in node.queryStream(sql, [1_000_000]) {
                count += 1
                sum += try row.get(0)
            }
            XCTAssertEqual(count, 1_000_000)
            XCTAssertEqual(sum, 500_000_500_000)
            // The rows total 300 MB.
            XCTAssertLessThan(try kib("VmHWM") - before, 50_000)
        }
    #endif

    func testAStreamReturnsTheSameRowsAsAQuery() async throws {
        let node = try await standalone()
        try await node.execute("CREATE TABLE t(a, b)")
        try await node.execute(
            "INSERT INTO t VALUES (NULL, ?), (1, 'x'), (-0.5, ?)", [Int64.max, Data([0, 255])])
        let sql = "SELECT a, b, a AS a FROM t ORDER BY rowid"
        var rows: [Row] = []
        for try await row in node.queryStream(sql) { rows.append(row) }
        let queried = try await node.query(sql)
        XCTAssertEqual(rows, Array(queried))
        let none = try await all(node.queryStream("SELECT a FROM t WHERE a = 5"))
        XCTAssertEqual(none, [])
        // Sizes around batch boundaries.
        for n in [0, 1, 255, 256, 257, 512, 1000, 1001, 5000] {
            let given = try await all(node.queryStream(numbers, [n]))
            XCTAssertEqual(given, (0..<n).map { [Value.integer(Int64($0 + 1))] })
        }
        for level in Consistency.allCases {
            let named = try await all(
                node.queryStream("SELECT :n", ["n": 7], consistency: level))
            XCTAssertEqual(named, [[7]])
        }
    }

    func testEachIterationRerunsTheQuery() async throws {
        let node = try await standalone()
        try await node.execute("CREATE TABLE t(a)")
        let stream = node.queryStream("SELECT a FROM t")
        let before = try await all(stream)
        try await node.execute("INSERT INTO t VALUES (1)")
        let after = try await withThrowingTaskGroup(of: [[Value]].self) { group in
            for _ in 0..<10 {
                group.addTask { try await stream.reduce(into: []) { $0.append($1.values) } }
            }
            return try await group.reduce(into: []) { $0.append($1) }
        }
        XCTAssertEqual(before, [])
        XCTAssertEqual(after, Array(repeating: [[1]], count: 10))
        // A finished iterator keeps returning nil.
        var iterator = stream.makeAsyncIterator()
        let first = try await iterator.next()
        XCTAssertEqual(first?.values, [1])
        for _ in 0..<3 {
            let end = try await iterator.next()
            XCTAssertNil(end)
        }
    }

    func testAStreamReadsOneSnapshotDuringWrites() async throws {
        let node = try await standalone()
        try await node.execute("CREATE TABLE t(a)")
        try await node.execute("INSERT INTO t \(numbers)", [20_000])
        var n = 0
        for try await row in node.queryStream("SELECT a FROM t ORDER BY rowid") {
            n += 1
            XCTAssertEqual(row[0], .integer(Int64(n)))
            if n.isMultiple(of: 1000) {
                try await node.execute("UPDATE t SET a = -a")
                try await node.execute("DELETE FROM t WHERE rowid > ?", [20_000 - n])
            }
        }
        XCTAssertEqual(n, 20_000)
        let left = try await node.query("SELECT count(*) FROM t")
        XCTAssertEqual(left.values, [[0]])
    }

    func testAStreamEndsWithItsIteration() async throws {
        struct TestError: Error {}
        let node = try await standalone()
        let stream = node.queryStream(endlessRows, timeout: longTimeout)
        for _ in 0..<many {
            for try await _ in stream { break }
        }
        try await assertPermitsFree(node)
        for _ in 0..<many {
            do {
                for try await _ in stream { throw TestError() }
            } catch is TestError {}
        }
        try await assertPermitsFree(node)
        for i in 0..<many {
            // Between rows, and while rows are waited for.
            let reading = Task { for try await row in stream where row[0] == 0 { break } }
            try await Task.sleep(nanoseconds: UInt64(i % 5) * 1_000_000)
            reading.cancel()
            let outcome = await reading.result
            guard case .failure(is CancellationError) = outcome else {
                return XCTFail("\(outcome)")
            }
        }
        try await assertPermitsFree(node)
        // Cancel while waiting for the first row.
        let waiting = (0..<many).map { _ in
            Task { for try await _ in node.queryStream(endless, timeout: longTimeout) {} }
        }
        try await Task.sleep(nanoseconds: 500_000_000)
        for task in waiting { task.cancel() }
        for task in waiting {
            guard case .failure(is CancellationError) = await task.result else {
                return XCTFail("it is not cancelled")
            }
        }
        try await assertPermitsFree(node)
    }

    func testClosingTheNodeEndsItsStreams() async throws {
        let node = try await standalone()
        let stream = node.queryStream(endlessRows)
        let reading = Task { for try await row in stream where row[0] == 0 { break } }
        let waiting = Task {
            for try await _ in node.queryStream(endless, timeout: longTimeout) {}
        }
        var iterator = stream.makeAsyncIterator()
        _ = try await iterator.next()
        try await Task.sleep(nanoseconds: 200_000_000)
        try await node.shutdown()
        try await assertFails("Closed", "CLOSED") { try await reading.value }
        try await assertFails("Closed", "CLOSED") { try await waiting.value }
        try await assertFails("Closed", "CLOSED") {
            while try await iterator.next() != nil {}
        }
        let end = try await iterator.next()
        XCTAssertNil(end)
        try await assertFails("Closed", "CLOSED") { for try await _ in stream {} }
    }

    func testTheNodeLivesAsLongAsItsStream() async throws {
        func iterator() async throws -> RowStream.Iterator {
            let node = try await Quorumlite.open(Config(directory: directory() + "/n"))
            return node.queryStream(numbers, [100_000]).makeAsyncIterator()
        }
        var (rows, count) = (try await iterator(), 0)
        while try await rows.next() != nil { count += 1 }
        XCTAssertEqual(count, 100_000)
    }

    func testStreamErrors() async throws {
        let node = try await standalone()
        try await node.execute("CREATE TABLE t(a)")
        func read(_ stream: RowStream) async throws {
            for try await _ in stream { try await Task.sleep(nanoseconds: 300_000_000) }
        }
        try await assertFails("Sql", "SQLITE_ERROR") {
            try await read(node.queryStream("SELECT nothing FROM t"))
        }
        try await assertFails("Forbidden") { try await read(node.queryStream("DELETE FROM t")) }
        try await assertFails("Timeout", "TIMEOUT") {
            try await read(node.queryStream(endless, timeout: 0.2))
        }
        try await assertFails("Config", "CONFIG_INVALID") {
            try await read(node.queryStream("SELECT 1", idleTimeout: -1))
        }
        let large =
            "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT zeroblob(1000000) FROM c"
        try await assertFails("Busy", "BUSY_TRANSACTION_TIME") {
            try await read(node.queryStream(large, idleTimeout: 0.05))
        }
        try await assertPermitsFree(node)
    }

    func testIsolatedCodeUsesStreams() async throws {
        actor Reader {
            func sum(_ stream: RowStream) async throws -> Int {
                var sum = 0
                for try await row in stream { sum += try row.get(0) }
                return sum
            }
        }
        @MainActor func sum(_ stream: RowStream) async throws -> Int {
            var sum = 0
            for try await row in stream { sum += try row.get(0) }
            var iterator = stream.makeAsyncIterator()
            while let row = try await iterator.next() { sum += try row.get(0) }
            return sum
        }
        let node = try await standalone()
        let stream = node.queryStream(numbers, [1000])
        let sums = (try await Reader().sum(stream), try await sum(stream))
        XCTAssertEqual(sums.0, 500_500)
        XCTAssertEqual(sums.1, 1_001_000)
    }
}
