import Foundation
import Quorumlite
import XCTest

/// Dates, UUIDs and vectors, as docs/guides/queries.md#stored-forms describes them.
final class StoredFormTests: NodeTestCase {
    /// 2027-01-04 12:30:00 in UTC.
    private let noon: TimeInterval = 1_799_065_800

    func testADateIsRoundedToMicrosecondsAndHasTheFewestDigits() {
        let cases: [(seconds: TimeInterval, text: Value)] = [
            (noon + 0.000_000_3, "2027-01-04 12:30:00"),
            (noon - 0.000_000_3, "2027-01-04 12:30:00"),
            (noon + 0.001, "2027-01-04 12:30:00.001"),
            (noon + 0.000_010, "2027-01-04 12:30:00.000010"),
            (noon + 0.123_456_8, "2027-01-04 12:30:00.123457"),
            (-0.25, "1969-12-31 23:59:59.750"),
            (-.infinity, "0000-01-01 00:00:00"),
            (1e300, "9999-12-31 23:59:59.999999"),
            (.nan, nil),
        ]
        for (seconds, text) in cases {
            XCTAssertEqual(Date(timeIntervalSince1970: seconds).quorumliteValue, text)
        }
    }

    func testTheCalendarIsThatOfSQLite() async throws {
        let rows = try await standalone().query(
            """
            WITH RECURSIVE c(t) AS (
                SELECT unixepoch('0400-01-01') UNION ALL
                SELECT t + 37654321 FROM c WHERE t < unixepoch('9998-01-01'))
            SELECT t, datetime(t, 'unixepoch') FROM c
            """)
        XCTAssertGreaterThan(rows.count, 8000)
        for row in rows {
            let date = Date(timeIntervalSince1970: Double(try row.get(0, as: Int64.self)))
            XCTAssertEqual(date.quorumliteValue, row[1])
            XCTAssertEqual(try row.get(1, as: Date.self), date)
        }
    }

    func testADateIsReadFromISO8601() {
        let expected = Date(timeIntervalSince1970: noon)
        for text in [
            "2027-01-04 12:30", "2027-01-04T12:30:00Z", "2027-01-04T14:00:00+01:30",
            "2027-01-04 07:30:00.000000000-0500", "2027-01-05T00:30+12",
        ] {
            XCTAssertEqual(Date(quorumliteValue: .text(text)), expected, text)
        }
        for text in [
            "", "2027-1-4", "2027-02-29", "2027-13-01", "2027-01-04T", "2027-01-04 24:00",
            "2027-01-04 12:30:00.", "2027-01-04 12:30+1", "2027-01-04 12:30Zé", "2027-01-04é",
        ] {
            XCTAssertNil(Date(quorumliteValue: .text(text)), text)
        }
    }

    func testTheyAreReadBackAsPropertiesAndAsValues() async throws {
        struct Note: Decodable, Equatable {
            let id: UUID
            let createdAt: Date
            let embedding: [Float]
            let deletedAt: Date?
        }
        let note = Note(
            id: UUID(), createdAt: Date(timeIntervalSinceReferenceDate: 820_758_600.123_456),
            embedding: [0.1, -1, .infinity], deletedAt: nil)
        let node = try await standalone()
        try await node.execute("CREATE TABLE note(id, created_at, embedding, deleted_at, extra)")
        try await node.execute(
            "INSERT INTO note VALUES (?, ?, ?, ?, 1)",
            [note.id, note.createdAt, note.embedding, note.deletedAt])
        let read = try await node.queryOne("SELECT * FROM note", as: Note.self)
        XCTAssertEqual(read, note)
        let id: UUID? = try await node.queryValue("SELECT id FROM note")
        XCTAssertEqual(id, note.id)
        let deleted: Date? = try await node.queryValue("SELECT deleted_at FROM note")
        XCTAssertNil(deleted)
        let embedding = try await node.queryValue("SELECT embedding FROM note", as: [Float].self)
        XCTAssertEqual(embedding, note.embedding)
        let error = try await failure {
            try await node.queryValue("SELECT extra FROM note", as: UUID.self)
        }
        XCTAssertEqual(error as? ColumnError, .notOfType("extra", type: "UUID", found: "integer"))
    }

    func testAVectorIsAlsoDecodedFromJSON() async throws {
        struct Point: Decodable { let v: [Float]? }
        let points = try await standalone().query(
            "SELECT column1 v FROM (VALUES ('[0.5]'), (x'0000003f'), (x''), (NULL))", as: Point.self
        )
        XCTAssertEqual(points.map(\.v), [[0.5], [0.5], [], nil])
    }
}
