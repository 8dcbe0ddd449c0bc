import Foundation
import XCTest

@testable import Quorumlite

/// What the conformance cases cannot say about `Node.onStatement`.
final class TracingTests: NodeTestCase {
    func testAFailingHookChangesNoOutcome() async throws {
        struct TestError: Error {}
        let node = try await standalone()
        let called = expectation(description: "the hook is called")
        called.expectedFulfillmentCount = 2
        node.onStatement { _ in
            called.fulfill()
            throw TestError()
        }
        try await node.execute("CREATE TABLE t(v)")
        try await assertFails("Sql") { try await node.execute("CREATE TABLE t(v)") }
        node.onStatement(nil)
        try await node.execute("INSERT INTO t VALUES (1)")
        await fulfillment(of: [called], timeout: 30)
    }

    func testTheHookSeesTheCallersValuesAndCoversEarlierHandles() async throws {
        let request = TaskLocal(wrappedValue: "no request")
        let node = try await standalone()
        let ann = try await node.createDatabase("ann")
        let session = try ann.session()
        let (lines, record) = AsyncStream.makeStream(of: String.self)
        node.onStatement { record.yield("\(request.get()), \($0.database): \($0.sql)") }
        try await request.withValue("request 7") {
            for try await _ in ann.queryStream("SELECT 1") {}
            _ = try await session.executeBatch(["CREATE TABLE t(v)", "DROP TABLE t"])
        }
        record.finish()
        let seen = await lines.reduce(into: [String]()) { $0.append($1) }
        XCTAssertEqual(
            seen, ["request 7, ann: SELECT 1", "request 7, ann: CREATE TABLE t(v); DROP TABLE t"])
    }
}
