import XCTest

@testable import Quorumlite

/// The Swift API of live queries. The core tests their guarantees.
final class WatchTests: NodeTestCase {
    func testASlowConsumerGetsTheNewestResultUntilTheNodeCloses() async throws {
        let node = try await standalone()
        try await node.execute("CREATE TABLE t(v)")
        var results = node.watch("SELECT v FROM t WHERE v = ?", [7]).makeAsyncIterator()
        let first = try await results.next()
        XCTAssertEqual(first?.count, 0)
        for _ in 0..<3 {
            try await node.execute("INSERT INTO t VALUES (7), (8)")
        }
        let second = try await results.next()
        XCTAssertEqual(second?.count, 3)

        try await node.shutdown()
        try await assertFails("Closed") { try await results.next() }
        let afterError = try await results.next()
        XCTAssertNil(afterError)
    }

    func testCancellationEndsTheIteration() async throws {
        let node = try await standalone()
        let (started, signal) = AsyncStream.makeStream(of: Void.self)
        let task = Task {
            defer { signal.finish() }
            for try await _ in node.watch("SELECT 1") { signal.finish() }
        }
        for await _ in started {}
        task.cancel()
        let error = try await failure { try await task.value }
        XCTAssertTrue(error is CancellationError, "\(error)")
    }
}
