import XCTest

@testable import Quorumlite

#if canImport(Darwin) || compiler(<6.2)
    import Observation
#endif

private enum Level: String, Codable { case low, high }

private struct Place: Codable, Equatable { let city: String }

private struct Record: Codable, Equatable {
    let userID: UInt64
    let done: Bool
    let score: Double
    let note: String?
    let level: Level
    let bytes: Data
    let tags: [String]
    let place: Place?
    let price: Decimal
    let link: URL
}

final class DecodingTests: NodeTestCase {
    func testColumnsBecomeProperties() async throws {
        let node = try await standalone()
        let records = try await node.query(
            """
            SELECT 7 user_id, 1 DONE, 2 score, NULL note, 'high' level, x'00ff' bytes,
                json_array('a', 'é') tags, json_object('city', 'Oslo') place, '0.10' price,
                'https://example.org' link, 'ignored' other
            """, as: Record.self)
        let expected = Record(
            userID: 7, done: true, score: 2, note: nil, level: .high, bytes: Data([0, 255]),
            tags: ["a", "é"], place: Place(city: "Oslo"), price: Decimal(1) / 10,
            link: try XCTUnwrap(URL(string: "https://example.org")))
        XCTAssertEqual(records, [expected])
    }

    func testOneColumnBecomesASingleValue() async throws {
        let node = try await standalone()
        let integers = try await node.query("VALUES (1), (NULL)", as: Int?.self)
        XCTAssertEqual(integers, [1, nil])
        let doubles = try await node.query("VALUES (1), (1.5), (NULL)", as: Double?.self)
        XCTAssertEqual(doubles, [1, 1.5, nil])
        let dates = try await node.query(
            """
            VALUES (86400), ('1970-01-02'), (datetime(86400, 'unixepoch')),
                ('1970-01-02T01:00:00+01:00'), ('1970-01-02 00:00:00.500')
            """, as: Date.self)
        XCTAssertEqual(dates.map { $0.timeIntervalSince1970 - 86400 }, [0, 0, 0, 0, 0.5])
        let id = UUID()
        let ids = try await node.query(
            "VALUES (?1), (unhex(?1, '-'))", [id.uuidString], as: UUID.self)
        XCTAssertEqual(ids, [id, id])
    }

    func testAMismatchSaysWhatIsWrong() async throws {
        let node = try await standalone()
        func check<T: Decodable>(_ sql: String, _ type: T.Type, _ message: String) async throws {
            let rows = try await node.query(sql)
            XCTAssertThrowsError(try rows.decode(type)) {
                XCTAssertTrue($0 is DecodingError && "\($0)".contains(message), "\($0)")
            }
        }
        try await check("SELECT 1 town", Place.self, "there is no column city")
        try await check("SELECT NULL city", Place.self, "this null cannot be read as String")
        try await check("SELECT 300", Int8.self, "cannot be read as Int8")
        try await check("SELECT -1", UInt.self, "cannot be read as UInt")
        try await check("SELECT '1x'", Decimal.self, "cannot be read as")
        try await check("SELECT 'yesterday' day", Date.self, "column day: this text cannot")
        try await check("SELECT x'000000' v", [Float].self, "column v: this blob cannot")
        try await check("SELECT 1, 2", Int.self, "one column")
        try await check("SELECT '{' home", [String: Place].self, "not the JSON of Place")
    }

    #if canImport(Darwin) || compiler(<6.2)
        @available(iOS 17, macOS 14, *)
        func testALiveQueryNotifiesObserversOfAnotherNodesWrite() async throws {
            let nodes = try await cluster().nodes
            try await nodes[1].execute("CREATE TABLE places(city)")
            let places = await LiveQuery<Place>()
            let replaced = Task { await places.observe(nodes[1], "SELECT 'Bern' city") }
            while await places.isLoading { await Task.yield() }
            let task = Task { await places.observe(nodes[1], "SELECT city FROM places") }
            await replaced.value
            while await places.isLoading { await Task.yield() }

            let changed = expectation(description: "the view is told")
            await MainActor.run {
                XCTAssertEqual(
                    withObservationTracking({ places.rows }, onChange: { changed.fulfill() }), [])
            }
            try await nodes[0].execute("INSERT INTO places VALUES ('Oslo')")
            await fulfillment(of: [changed], timeout: 30)

            try await nodes[0].execute("INSERT INTO places VALUES (NULL)")
            await task.value
            let (rows, error) = await (places.rows, places.error)
            XCTAssertEqual(rows, [Place(city: "Oslo")])
            XCTAssertTrue(error is DecodingError)
        }
    #endif

    func testRowsMayAskForTheirKeysInAnyOrder() throws {
        struct Choice: Decodable {
            enum Keys: CodingKey { case first, a, b, absent }
            let numbers: [Int?]

            init(from decoder: any Decoder) throws {
                let row = try decoder.container(keyedBy: Keys.self)
                let startsWithA = try row.decode(Bool.self, forKey: .first)
                let keys: [Keys] = startsWithA ? [.a, .a, .b] : [.absent, .b, .a]
                numbers = try keys.map { try row.decodeIfPresent(Int.self, forKey: $0) }
            }
        }
        let rows = Rows(
            columns: ["b", "first", "a"], values: [[1, 1, 2], [3, 0, 4], [5, 1, nil]])
        let expected: [[Int?]] = [[2, 2, 1], [nil, 3, 4], [nil, nil, 5]]
        XCTAssertEqual(try rows.decode(Choice.self).map(\.numbers), expected)
    }
}
