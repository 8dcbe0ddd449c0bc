import XCTest

@testable import Quorumlite

/// The handles that stay open between the steps of a conformance case. Releasing it closes them.
final class Handles {
    let session: Session
    let phone = CaseDevice()
    private let node: Node
    private var results = ResultQueue()
    private var watcher: Task<Void, Never>?
    private var consumer: Feed?
    private var position: UInt64 = 0
    private var issued: String?
    private var recording: (AsyncStream<StatementEvent>, AsyncStream<StatementEvent>.Continuation)?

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
        case "issue_read_only":
            issued = try await node.issueToken(
                step.device, rights: .write, databases: [step.device], readOnly: ["main"])
        case "update_rights":
            try await node.updateToken(step.device, rights: .read)
        case "update_databases":
            try await node.updateToken(step.device, databases: ["main"], readOnly: [])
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

    /// Runs a `device` step.
    func device(_ step: Step) async throws -> Rows {
        let rows = try await phone.perform(step.calls[0].sql, member: node, token: issued)
        return Rows(columns: [], values: rows)
    }

    /// Runs a `database` step.
    func database(_ step: Step) async throws -> Rows {
        var rows: [[Value]] = []
        switch step.calls[0].sql {
        case "create":
            let created = try await node.createDatabase(step.database, migrations: step.migrations)
            rows = [[.text(created.name)]]
        case "migrate":
            let (names, report) = AsyncStream.makeStream(of: String.self)
            let migrated = try await node.migrateDatabases(
                step.prefix + "db/*", migrations: step.migrations,
                progress: { report.yield($0.database) })
            report.finish()
            rows = [[migrated.quorumliteValue]]
            for await name in names { rows[0].append(.text(name)) }
        case "list":
            rows = try await node.databases().filter { $0.hasPrefix(step.prefix) }.map {
                [.text($0)]
            }
        case "has":
            let exists = try await node.hasDatabase(step.database)
            rows = [[.integer(exists ? 1 : 0)]]
        case "drop":
            try await node.dropDatabase(step.database)
        default:
            throw FormatError("unknown database action \(step.text)")
        }
        return Rows(columns: [], values: rows)
    }

    /// Runs a `statements` step.
    func statements(_ step: Step) async throws -> Rows {
        var rows: [[Value]] = []
        switch step.calls[0].sql {
        case "record":
            let (stream, record) = AsyncStream.makeStream(of: StatementEvent.self)
            node.onStatement { record.yield($0) }
            recording = (stream, record)
        case "list":
            node.onStatement(nil)
            let (stream, record) = try XCTUnwrap(recording)
            record.finish()
            for await event in stream {
                XCTAssertGreaterThan(event.duration, 0)
                let code = (event.error as? QuorumliteError)?.code
                rows.append([.text(event.sql), .text(event.database), code.quorumliteValue])
            }
        default:
            throw FormatError("unknown statements action \(step.text)")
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
        case "writer":
            let next = try await consumer?.next(timeout: 30)
            let commit = try XCTUnwrap(next)
            rows.append([commit.writer.quorumliteValue])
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

extension Row {
    /// The values, sorted by the names of their columns.
    var byName: [Value] { zip(columns, values).sorted { $0.0 < $1.0 }.map { $0.1 } }
}

private func changeRow(_ change: Change) -> [Value] {
    var row: [Value] = [.text(change.op.rawValue), .text(change.table)]
    for rowid in [change.oldRowid, change.newRowid] {
        row.append(rowid.map(Value.integer) ?? Value.null)
    }
    for case let image? in [change.before, change.after] { row += image.byName }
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
