import Foundation
import XCTest

@testable import Quorumlite

/// The device of a conformance case, which is suspended between its steps.
final class CaseDevice {
    private let path = NSTemporaryDirectory() + UUID().uuidString
    private var opened: Node?

    func node() throws -> Node { try XCTUnwrap(opened, "an earlier step opens the device") }

    /// Runs the action of a `device` step, and returns its rows.
    func perform(_ action: String, member: Node, token: String?) async throws -> [[Value]] {
        switch action {
        case "open":
            let address: String = try XCTUnwrap(member.status().address)
            let config = Config(
                directory: path, join: [address], role: .learner, timeout: 30, token: token,
                offlineWrites: true)
            opened = try await Quorumlite.open(config)
            return try await sync()
        case "sync":
            return try await sync()
        case "rejected":
            let write = try await oldestRejected()
            return write.rows.flatMap { rejectedLines($0) }
        case "dismiss":
            let write = try await oldestRejected()
            try await node().outbox.dismiss(write.id)
            return []
        case "apply_again":
            let write = try await oldestRejected()
            let id = try await node().outbox.applyAgain(write.id)
            let pending = try await node().outbox.pending()
            let added: OutboxWrite = try XCTUnwrap(pending.last)
            XCTAssertEqual(added.id, id)
            XCTAssertNil(added.rejectedAtMs)
            return []
        default:
            throw FormatError("unknown device action \(action)")
        }
    }

    func close() async throws {
        guard let opened else { return }
        try await opened.shutdown()
        try FileManager.default.removeItem(atPath: path)
    }

    /// Returns the code of each rejected write.
    private func sync() async throws -> [[Value]] {
        let device = try node()
        try await device.resume()
        try await device.outbox.flush()
        _ = try await device.query("SELECT 1", consistency: .linearizable)
        try await device.suspend()
        var rows: [[Value]] = []
        for write in try await device.outbox.rejected() {
            XCTAssertGreaterThan(write.addedAtMs, 0)
            XCTAssertGreaterThan(write.rejectedAtMs ?? 0, 0)
            let error: QuorumliteError = try XCTUnwrap(write.error)
            rows.append([Value.text(error.code)])
        }
        return rows
    }

    private func oldestRejected() async throws -> OutboxWrite {
        let rejected = try await node().outbox.rejected()
        return try XCTUnwrap(rejected.first)
    }
}

/// A row of a rejected write as the cases write it.
private func rejectedLines(_ row: OutboxRow) -> [[Value]] {
    let names: [String] = [row.table] + row.key
    var lines: [[Value]] = [names.map { Value.text($0) }]
    let images: [(String, Row?)] = [
        ("seen", row.seen), ("wanted", row.wanted), ("found", row.found),
    ]
    for (word, image) in images {
        if let image { lines.append([Value.text(word)] + image.byName) }
    }
    return lines
}
