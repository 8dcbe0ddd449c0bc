import Foundation
import XCTest

@testable import Quorumlite

/// Runs tests/conformance/cases on disk, in memory, and through each node of a three-node cluster.
final class ConformanceTests: NodeTestCase {
    func testStandalone() async throws {
        try await checkStandalone { try self.directory() + "/n" }
    }

    func testInMemory() async throws {
        try await checkStandalone { ":memory:" }
    }

    private func checkStandalone(at location: () throws -> String) async throws {
        var done = 0
        for c in try cases() {
            if try c.steps("s_").contains(where: { $0.verb == "device" }) { continue }
            // Each case has a fresh node to itself.
            let config = Config(directory: try location(), timeout: 30)
            try await withNode(config) { node in
                XCTAssertTrue(node.isOwner)
                let handles = try Handles(node)
                for step in try c.steps("s_") {
                    if let difference = try await run(step, on: node, in: handles) {
                        XCTFail("\(c.file): \(c.name): \(step.text): \(difference)")
                        break
                    }
                }
            }
            done += 1
        }
        print("conformance, standalone: \(done) cases")
    }

    func testThroughEachNodeOfACluster() async throws {
        let nodes = try await cluster().nodes
        var done = 0
        for (i, c) in try cases().enumerated() {
            for (k, node) in nodes.enumerated() {
                let prefix = "c\(i)n\(k)_"
                if let difference = try await differs(c, prefix, via: node, of: nodes) {
                    XCTFail("\(c.file): \(c.name) through n\(k + 1): \(difference)")
                }
                var hashes = Set<String>()
                for member in nodes {
                    _ = try await member.query("SELECT 1", consistency: .linearizable)
                    hashes.insert(try await member.contentHash().hash)
                }
                XCTAssertEqual(hashes.count, 1, "\(c.file): \(c.name): the nodes differ")
                try await cleanUp(node, prefix)
                done += 1
            }
        }
        print("conformance, cluster: \(done) runs")
    }

    private func cases() throws -> [Case] {
        let all = try Case.load()
        for c in all {
            if let reason = c.skip { print("skipped: \(c.name): \(reason)") }
        }
        return all.filter { $0.skip == nil }
    }

    private func differs(
        _ c: Case, _ prefix: String, via node: Node, of nodes: [Node]
    ) async throws -> String? {
        let handles = try Handles(node)
        let difference = try await firstDifference(c.steps(prefix), handles, via: node, of: nodes)
        try await handles.phone.close()
        return difference
    }

    private func firstDifference(
        _ steps: [Step], _ handles: Handles, via node: Node, of nodes: [Node]
    ) async throws -> String? {
        for step in steps {
            if let difference = try await run(
                step, on: node, in: handles, consistency: .linearizable)
            {
                return "\(step.text): \(difference)"
            }
            if step.verb != "query" { continue }
            for other in nodes where other !== node {
                if let difference = try await run(
                    step, on: other, in: handles, consistency: .acknowledged)
                {
                    return "read elsewhere: \(step.text): \(difference)"
                }
            }
        }
        return nil
    }

    /// Runs one step on the node or session. Returns the mismatch, or `nil`.
    private func run(
        _ step: Step, on node: Node, in handles: Handles, consistency: Consistency = .automatic
    ) async throws -> String? {
        if step.onDevice {
            return try await call(step, on: handles.phone.node(), in: handles, .automatic)
        }
        if let difference = try await call(step, on: node, in: handles, consistency) {
            return difference
        }
        let session = handles.session
        guard let open = step.inTransaction, open != session.inTransaction else { return nil }
        return "inTransaction is not \(open)"
    }

    private func call(
        _ step: Step, on node: Node, in handles: Handles, _ consistency: Consistency
    ) async throws -> String? {
        let results: [(rows: Rows, affected: Int?, rowid: Int64?)]
        do {
            let call = step.calls.first ?? ""
            let db = step.onDatabase ? try await node.database(step.database) : node
            switch step.verb {
            case "query":
                let rows = try await db.query(call.sql, call.params, consistency: consistency)
                results = [(rows, nil, nil)]
            case "query_one":
                let row = try await db.queryOne(call.sql, call.params, consistency: consistency)
                results = [(Rows(columns: [], values: row.map { [$0.byName] } ?? []), nil, nil)]
            case "query_value":
                let value = try await db.queryValue(
                    call.sql, call.params, as: Value.self, consistency: consistency)
                results = [(Rows(columns: [], values: [[value ?? Value.null]]), nil, nil)]
            case "execute_many":
                let r = try await db.executeMany(call.sql, step.each)
                results = [(r.rows, r.rowsAffected, r.lastInsertRowid)]
            case "database":
                results = [(try await handles.database(step), nil, nil)]
            case "statements":
                results = [(try await handles.statements(step), nil, nil)]
            case "execute":
                let r = try await db.execute(call.sql, call.params)
                results = [(r.rows, r.rowsAffected, r.lastInsertRowid)]
            case "session":
                let r = try await handles.session.execute(call.sql, call.params)
                results = [(r.rows, nil, nil)]
            case "script":
                let affected = Int(try await db.executeScript(call.sql).rowsAffected)
                results = [(Rows(columns: [], values: []), affected, nil)]
            case "lifecycle":
                let suspends = call.sql == "suspend"
                if suspends { try await node.suspend() } else { try await node.resume() }
                return try node.status().suspended == suspends ? nil : "the status differs"
            case "transaction":
                let rows = try await db.transaction { tx in
                    let rows = try await self.runActions(step.actions, in: tx)
                    if let outside = step.outside { try await node.execute(outside) }
                    return rows
                }
                results = [(rows, nil, nil)]
            case "watch", "watch_next":
                results = [(try await handles.watch(step), nil, nil)]
            case "token":
                guard let address = try node.status().address else { return nil }
                results = [(try await handles.token(step, address), nil, nil)]
            case "device":
                results = [(try await handles.device(step), nil, nil)]
            case "feed":
                results = [(try await handles.feed(XCTUnwrap(step.feed)), nil, nil)]
            case "outbox":
                let id = try await node.outbox.addBatch(step.calls)
                try await node.outbox.flush()
                if try await !node.outbox.pending().isEmpty { return "a write is still pending" }
                guard let write = try await node.outbox.rejected().first else {
                    return step.error.map { "succeeded instead of failing with \($0)" }
                }
                if write.id != id || write.statements != step.calls { return "rejected \(write)" }
                try await node.outbox.dismiss(id)
                throw try XCTUnwrap(write.error)
            default:
                results = try await db.executeBatch(step.calls).map {
                    ($0.rows, $0.rowsAffected, $0.lastInsertRowid)
                }
            }
        } catch let error as QuorumliteError {
            let actual = ExpectedError(
                kind: error.kind, code: error.code, maybeApplied: error.maybeApplied)
            if actual == step.error { return nil }
            let expected = step.error.map { "\($0)" } ?? "success"
            return "failed with \(actual) (\(error.message)), expected \(expected)"
        }
        if let error = step.error { return "succeeded instead of failing with \(error)" }
        if results.count != step.outcomes.count {
            return "\(results.count) results for \(step.outcomes.count) statements"
        }
        return zip(step.outcomes, results)
            .compactMap { $0.difference($1.rows, $1.affected, $1.rowid) }
            .first
    }

    /// Runs a transaction's body and returns the rows of its last statement.
    private func runActions(_ actions: [Action], in tx: Transaction) async throws -> Rows {
        var rows = Rows(columns: [], values: [])
        for action in actions {
            switch action {
            case .execute(let sql):
                rows = try await tx.execute(sql).rows
            case .savepoint(let inner):
                do {
                    try await tx.inSavepoint { try await self.runActions(inner, in: $0) }
                } catch is QuorumliteError {
                    // The savepoint was rolled back.
                }
            }
        }
        return rows
    }

    /// Drops what a case left.
    private func cleanUp(_ node: Node, _ prefix: String) async throws {
        let leftOver = """
            SELECT type, name FROM sqlite_schema
            WHERE type IN ('table', 'view') AND substr(name, 1, length(:p)) = :p
            ORDER BY sql LIKE 'CREATE VIRTUAL%' DESC, rowid DESC
            """
        while let left = try await node.query(leftOver, ["p": prefix]).first {
            let (type, name): (String, String) = (try left.get("type"), try left.get("name"))
            let quoted = name.replacingOccurrences(of: "\"", with: "\"\"")
            try await node.execute("DROP \(type) \"\(quoted)\"")
        }
    }
}
