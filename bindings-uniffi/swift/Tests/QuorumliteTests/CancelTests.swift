import Foundation
import XCTest

@testable import Quorumlite

final class CancelTests: NodeTestCase {
    /// Cancels `task` and asserts that it throws `CancellationError`, not the error of its timeout.
    private func assertCancelled<T>(
        _ task: Task<T, any Error>, file: StaticString = #filePath, line: UInt = #line
    ) async {
        task.cancel()
        let outcome = await task.result
        guard case .failure(let error) = outcome, error is CancellationError else {
            XCTFail("\(outcome)", file: file, line: line)
            return
        }
    }

    func testACancelledReadDoesNotWaitForItsTimeout() async throws {
        let node = try await standalone()
        let reads = (0..<4).map { _ in
            Task { try await node.query(endless, timeout: longTimeout) }
        }
        // A later call has been answered, so those before it are under way.
        _ = try await node.query("SELECT 1")
        for read in reads {
            await assertCancelled(read)
        }
        let rows = try await node.query("SELECT 1")
        XCTAssertEqual(rows.values, [[1]])
    }

    func testCancelledReadsStop() async throws {
        let node = try await standalone()
        for level in Consistency.allCases {
            // More reads than permits, so some are queued.
            let reads = (0..<200).map { _ in
                Task { try await node.query(endless, consistency: level, timeout: longTimeout) }
            }
            try await eventually("the reads hold all permits") {
                let error = try await failure(of: { try await node.query(endless, timeout: 0.01) })
                return (error as? QuorumliteError)?.code == "BUSY_LIMIT"
            }
            // All at once, so that the queued reads do not start as the others end.
            for read in reads { read.cancel() }
            for read in reads {
                await assertCancelled(read)
            }
            // It needs a permit, too.
            let rows = try await node.query("SELECT 1")
            XCTAssertEqual(rows.values, [[1]])
        }
    }

    func testCancelledWritesAreAtomic() async throws {
        let node = try await standalone()
        try await node.execute("CREATE TABLE t(id INTEGER, part INTEGER)")
        var cancelled = 0
        for id in 0..<200 {
            let write = Task {
                try await node.executeBatch([
                    Statement("INSERT INTO t VALUES (?, 1)", [id]),
                    Statement("INSERT INTO t VALUES (?, 2)", [id]),
                ])
            }
            if id % 3 > 0 { await Task.yield() }
            write.cancel()
            switch await write.result {
            case .success: break
            case .failure(is CancellationError): cancelled += 1
            case .failure(let error): throw error
            }
        }
        XCTAssertGreaterThan(cancelled, 0)
        // Writes are applied in order, so this one follows all that were sent.
        try await node.execute("CREATE TABLE u(a)")
        let halves = try await node.query("SELECT id FROM t GROUP BY id HAVING count(*) != 2")
        XCTAssertTrue(halves.isEmpty)
    }

    func testACallCancelledInAdvanceWritesNothing() async throws {
        let node = try await standalone()
        try await node.execute("CREATE TABLE t(a)")
        // Raft may not have reported the last entry yet.
        let before = try node.status().appliedIndex
        let write = Task {
            while !Task.isCancelled { await Task.yield() }
            try await node.execute("INSERT INTO t VALUES (1)")
        }
        await assertCancelled(write)
        let rows = try await node.query("SELECT * FROM t", consistency: .linearizable)
        XCTAssertTrue(rows.isEmpty)
        XCTAssertLessThanOrEqual(try node.status().lastLogIndex, before)
    }

    func testACancelledOpenReleasesTheDirectory() async throws {
        let dir = try directory() + "/n"
        let addresses = try freeAddresses(2)
        let config = Config(
            directory: dir, listen: addresses[0], join: [addresses[1]],
            secret: "a secret for tests", timeout: 600)
        for _ in 0..<3 {
            let opening = Task { try await Quorumlite.open(config) }
            try await eventually("it has begun") {
                FileManager.default.fileExists(atPath: dir + "/quorumlite.lock")
            }
            await assertCancelled(opening)
        }
        // This times out unless the cancelled opens release the directory.
        let other = Config(directory: dir, timeout: 30)
        do {
            try await open(other).shutdown()
        } catch let error as QuorumliteError {
            // The core decides whether a directory that never joined can open standalone.
            XCTAssertEqual(error.kind, "Config", error.message)
        }
    }

    func testShutdownInACancelledTask() async throws {
        let node = try await standalone()
        let ending = Task {
            while !Task.isCancelled { await Task.yield() }
            try await node.shutdown()
        }
        ending.cancel()
        try await ending.value
        try await assertFails("Closed") { try node.status() }
    }
}
