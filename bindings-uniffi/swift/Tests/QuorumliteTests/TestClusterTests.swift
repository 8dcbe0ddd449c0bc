import Foundation
import Quorumlite
import XCTest

final class TestClusterTests: NodeTestCase {
    func testAWriteSurvivesTheLossOfTheLeader() async throws {
        let cluster = try await cluster()
        let old = try await cluster.leader()
        try await cluster.nodes[old].execute("CREATE TABLE t(v)")
        try await cluster.stop(old)
        try await assertFails("Closed") { try await cluster.nodes[old].query("SELECT 1") }
        let new = try await cluster.leader()
        XCTAssertNotEqual(new, old)
        try await cluster.nodes[new].execute("INSERT INTO t VALUES (7)")
        try await cluster.restart()
        let value = try await cluster.nodes[old].queryValue("SELECT v FROM t", as: Int.self)
        XCTAssertEqual(value, 7)
    }

    func testTheApplicationsHandleFollowsItsNode() async throws {
        let cluster = try await cluster()
        let own = try await open(Config(directory: cluster.urls[1]))
        XCTAssertEqual(try own.status().nodeId, "n2")
        try await cluster.stop(1)
        XCTAssertTrue(try own.status().suspended)
        try await cluster.restart(1)
        XCTAssertFalse(try own.status().suspended)
    }

    func testClosingDeletesTheFiles() async throws {
        let cluster = try await TestCluster.start(size: 2)
        let encoded = cluster.urls[0].dropFirst("quorumlite:".count).prefix { $0 != "?" }
        let path = try XCTUnwrap(String(encoded).removingPercentEncoding)
        XCTAssertTrue(FileManager.default.fileExists(atPath: path))
        try await cluster.close()
        XCTAssertFalse(FileManager.default.fileExists(atPath: path))
        try await assertFails("Closed") { try await cluster.leader() }
    }

    func testAnInvalidSizeIsRefused() async throws {
        for size in [-1, 0, 10] {
            try await assertFails("Config", "CONFIG_INVALID") {
                try await TestCluster.start(size: size)
            }
        }
    }
}
