import XCTest

@testable import Quorumlite

/// The handles that stay open between the steps of a conformance case. Releasing it closes them.
final class Handles {
    let session: Session
    private let node: Node
    private var results = ResultQueue()
    private var watcher: Task<Void, Never>?
    private var consumer: Feed?
    private var position: UInt64 = 0
    private var issued: String?

    init(_ node: Node) throws {
        self.node = node
        session = try node.session()
    }

    deinit { watcher?.cancel() }

    /// Runs a `watch` or `watch_next` step.
    func watch(_ step: Step) async throws -> Rows {
        if let call = step.calls.first {
            let (queue, query) = (ResultQueue(), node.watch(call.sql, call.params))
            watcher?.cancel()
            watcher = Task { await queue.fill(from: query) }
            results = queue
        }
        if step.expectsResult {
            try await eventually("a result arrives") { await results.count > 0 }
        } else {
            try await Task.sleep(nanoseconds: 50_000_000)
        }
        let rows = try await results.pop()
        XCTAssertEqual(rows != nil, step.expectsResult, step.text)
        return rows ?? Rows(columns: [], values: [])
    }

    /// Runs a `token` step on the member at `address`.
    func token(_ step: Step, _ address: String) async throws -> Rows {
        var rows: [[Value]] = []
        switch step.calls[0].sql {
        case "issue_read":
            issued = try await node.issueToken(step.device)
        case "issue_write":
            issued = try await node.issueToken(step.device, rights: .write, expires: 30 * 86_400)
        case "revoke":
            try await node.revokeToken(step.device)
        case "list":
            for info in try await node.tokens() where info.name == step.device {
                let lifetime = info.expiresAtMs.map { Value.integer(Int64($0 - info.issuedAtMs)) }
                rows.append([.text(info.rights.rawValue), lifetime ?? Value.null])
            }
        case "write":
            let path = NSTemporaryDirectory() + UUID().uuidString
            defer { try? FileManager.default.removeItem(atPath: path) }
            let device = try await Quorumlite.open(
                Config(directory: path, join: [address], role: .learner, token: issued))
            do {
                try await device.execute("DELETE FROM " + step.device)
            } catch {
                try await device.shutdown()
                throw error
            }
            try await device.shutdown()
        default:
            throw FormatError("unknown token action \(step.text)")
        }
        return Rows(columns: [], values: rows)
    }

    /// Runs a `feed` step.
    func feed(_ step: FeedStep) async throws -> Rows {
        var rows: [[Value]] = []
        switch step.action {
        case "create":
            try await node.createFeed(step.name, tables: step.tables, snapshot: step.snapshot)
        case "drop":
            try await node.dropFeed(step.name)
        case "list":
            for info in try await node.feeds() where info.name == step.name {
                rows.append([.integer(Int64(info.lag))])
            }
        case "open":
            await consumer?.close()
            consumer = try await node.feed(step.name)
        case "next":
            while true {
                let next = try await consumer?.next(timeout: 30)
                let commit = try XCTUnwrap(next)
                position = commit.position
                rows += commit.changes.map(changeRow)
                if commit.last { break }
            }
        case "idle":
            let commit = try await XCTUnwrap(consumer).next(timeout: 0.05)
            XCTAssertNil(commit)
        case "ack":
            try await XCTUnwrap(consumer).ack(position)
        case "ack_statement":
            try await node.execute(XCTUnwrap(consumer).ackStatement(position))
        default:
            throw FormatError("unknown feed action \(step.action)")
        }
        return Rows(columns: [], values: rows)
    }
}

private func changeRow(_ change: Change) -> [Value] {
    var row: [Value] = [.text(change.op.rawValue), .text(change.table)]
    for rowid in [change.oldRowid, change.newRowid] {
        row.append(rowid.map(Value.integer) ?? Value.null)
    }
    for case let image? in [change.before, change.after] {
        let sorted = zip(image.columns, image.values).sorted { $0.0 < $1.0 }
        row += sorted.map { $0.1 }
    }
    return row
}

/// Buffers a live query's results, so that a step can stop waiting without cancelling the query.
private actor ResultQueue {
    private var results: [Result<Rows, any Error>] = []

    var count: Int { results.count }

    func fill(from query: Watch) async {
        do {
            for try await rows in query { results.append(.success(rows)) }
        } catch {
            results.append(.failure(error))
        }
    }

    func pop() throws -> Rows? {
        if results.isEmpty { return nil }
        return try results.removeFirst().get()
    }
}
