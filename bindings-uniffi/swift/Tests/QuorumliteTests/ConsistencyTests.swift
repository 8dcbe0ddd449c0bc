import Quorumlite
import XCTest

/// `.none` is the level wherever it is written, and never the absence of one.
final class ConsistencyTests: NodeTestCase {
    func testOnlyTheLevelNoneReadsWithoutAMajority() async throws {
        let cluster = try await cluster()
        let url = cluster.urls[0]
        let initialized = try await open(Config(directory: url, consistency: .none))
        var config = Config(directory: url)
        config.consistency = .none
        let assigned = try await open(config)
        let automatic = try await open(Config(directory: url))
        try await cluster.stop(1)
        try await cluster.stop(2)

        try await eventually("the read lease has ended") {
            (try? await automatic.query("SELECT 1", timeout: 0.2)) == nil
        }
        let values: [Int?] = try await [
            initialized.queryValue("SELECT 1"),
            assigned.queryValue("SELECT 2"),
            automatic.queryValue("SELECT 3", consistency: .none),
        ]
        XCTAssertEqual(values, [1, 2, 3])
    }
}
