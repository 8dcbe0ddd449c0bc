import Quorumlite

/// The features through Quorumlite.
struct Replicated {
    let node: Node
    private let workload: Workload
    private let script: String

    init(_ directory: String, _ workload: Workload) async throws {
        node = try await open(Config(directory: directory))
        self.workload = workload
        script = workload.script
    }

    /// Does one operation for each key, and returns the check.
    func run(_ feature: Feature, _ keys: [Int]) async throws -> Int {
        let (point, insert, body) = (workload["point_read"], workload["insert"], workload.body)

        func sum(_ operation: (Int) async throws -> Int) async throws -> Int {
            var sum = 0
            for key in keys { sum += try await operation(key) }
            return sum
        }
        func ids(_ rows: Rows) throws -> Int {
            try rows.reduce(0) { try $0 + $1.get(0, as: Int.self) }
        }

        switch feature {
        case .pointRead:
            return try await sum { try await ids(node.query(point, [$0])) }
        case .firstRow:
            let sql = workload["first_row"]
            return try await sum { try await node.queryOne(sql, [$0])?.get(0, as: Int.self) ?? 0 }
        case .join:
            let sql = workload["join"]
            return try await sum { try await ids(node.query(sql, [workload.author(for: $0)])) }
        case .scan:
            let sql = workload["scan"]
            return try await sum { _ in
                try await node.query(sql)[0].values.compactMap(\.int).reduce(0, +)
            }
        case .rows:
            let sql = workload["rows"]
            return try await sum { _ in try await ids(node.query(sql)) }
        case .objects:
            let sql = workload["rows"]
            return try await sum { _ in
                try await node.query(sql, as: Item.self).reduce(0) { $0 + $1.id }
            }
        case .stream:
            let sql = workload["stream"]
            return try await sum { _ in
                var ids = 0
                for try await row in node.queryStream(sql) { ids += try row.get(0, as: Int.self) }
                return ids
            }
        case .textSearch:
            let sql = workload["text_search"]
            return try await sum { try await ids(node.query(sql, [workload.word(for: $0)])) }
        case .readTransaction:
            return try await sum { key in
                try await node.transaction(readOnly: true) { tx in
                    var sum = 0
                    for id in workload.neighbors(of: key) {
                        sum += try await ids(tx.query(point, [id]))
                    }
                    return sum
                }
            }
        case .write:
            return try await sum { try await node.execute(insert, [$0, body]).rowsAffected }
        case .transaction:
            return try await sum { key in
                try await node.transaction { tx in
                    try await ids(tx.query(point, [key]))
                        + tx.execute(insert, [key, body]).rowsAffected
                }
            }
        case .inserts:
            return try await sum { key in
                try await node.transaction { tx in
                    var changed = 0
                    for i in 0..<workload.insertCount {
                        changed += try await tx.execute(insert, [key + i, body]).rowsAffected
                    }
                    return changed
                }
            }
        case .executeMany:
            return try await sum { key in
                let rows: [Params] = (0..<workload.manyCount).map { [key + $0, body] }
                return try await node.executeMany(insert, rows).rowsAffected
            }
        case .script:
            return try await sum { _ in try await Int(node.executeScript(script).rowsAffected) }
        }
    }
}
