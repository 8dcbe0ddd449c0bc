import XCTest

@testable import Quorumlite

final class ObservabilityTests: NodeTestCase {
    func testEventsEndWithTheirNode() async throws {
        let node = try await standalone()
        let status = try node.status()
        XCTAssertNil(status.notServing)
        var events = try node.events().makeAsyncIterator()
        let first = await events.next()
        XCTAssertEqual(first?.kind, "leader_changed")
        XCTAssertEqual(first?.nodeId, status.nodeId)
        try await node.execute("CREATE TABLE t(a)")
        let written = "quorumlite_writes_total{node=\"\(status.nodeId)\"} 1\n"
        XCTAssertTrue(try node.metricsText().contains(written))
        try await node.shutdown()
        let last = await events.next()
        XCTAssertNil(last)
    }

    func testLogRecordsReachTheCallback() async throws {
        let (records, callback) = AsyncStream.makeStream(of: LogRecord.self)
        try startLogging(.warning) { callback.yield($0) }
        let addresses = try freeAddresses(2)
        let dir = try directory()
        _ = try await open(
            Config(
                directory: dir + "/1", nodeId: "one", listen: addresses[0],
                secret: "the right test secret",
                timeout: 30))
        do {
            _ = try await open(
                Config(
                    directory: dir + "/2", listen: addresses[1], join: [addresses[0]],
                    secret: "the wrong test secret", timeout: 30))
            XCTFail("it has another secret")
        } catch is QuorumliteError {}
        let refused = await records.first { $0.message.hasPrefix("refused a peer") }
        XCTAssertEqual(refused?.level, .warning)
        XCTAssertEqual(refused?.nodeId, "one")
        try startLogging(.off)
    }
}
