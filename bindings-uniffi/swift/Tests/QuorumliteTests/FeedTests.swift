import Foundation
import XCTest

@testable import Quorumlite

/// The Swift API of feeds. The core tests their guarantees.
final class FeedTests: NodeTestCase {
    func testAStandbyTakesOverAfterACancellation() async throws {
        let node = try await standalone()
        try await node.createFeed("f")
        let cancelled = try await node.feed("f")
        let standby = try await node.feed("f")
        let task = Task { try await cancelled.next() }
        let early = try await standby.next(timeout: 0.02)
        XCTAssertNil(early)
        task.cancel()
        let error = try await failure { try await task.value }
        XCTAssertTrue(error is CancellationError, "\(error)")
        XCTAssertTrue(cancelled.isClosed)

        let written = try await node.execute("CREATE TABLE t(v)")
        var indexes: [UInt64] = []
        for try await commit in standby {
            indexes.append(commit.index)
            XCTAssertEqual(commit.changes.first?.sql, "CREATE TABLE t(v)")
            XCTAssertTrue(commit.last && !commit.snapshot)
            XCTAssertEqual(commit.time.timeIntervalSinceNow, 0, accuracy: 3600)
            try await assertFails("Closed") { try cancelled.ackStatement(commit.position) }
            await standby.close()
        }
        XCTAssertEqual(indexes, [written.index])
    }

    func testAFeedFollowsAPatternOfDatabases() async throws {
        let node = try await standalone()
        try await node.createFeed("f", databases: ["users/*"])
        let ann = try await node.createDatabase("users/ann")
        _ = try await ann.execute("CREATE TABLE t(v)")
        let feed = try await node.feed("f")
        let commit = try await feed.next()
        XCTAssertEqual(commit?.database, "users/ann")
        await feed.close()
    }

    func testTheSizeLimitAndTheWebhookArePartOfTheDefinition() async throws {
        let node = try await standalone()
        let webhook = Webhook(url: "http://127.0.0.1:1/changes", format: .debezium)
        try await node.createFeed("f", maxBytes: 5_000_000, webhook: webhook)
        try await node.resumeFeed("f")
        let info = try await node.feeds().first
        XCTAssertEqual(info?.maxBytes, 5_000_000)
        XCTAssertEqual(info?.webhookUrl, webhook.url)
        try await assertFails("Config", "CONFIG_EXISTS") {
            try await node.createFeed("f", maxBytes: 5_000_000, webhook: Webhook(url: webhook.url))
        }
    }
}
