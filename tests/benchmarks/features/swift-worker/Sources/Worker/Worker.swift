// The worker for Swift, beside SQLite's C interface. The protocol is in ../../../worker.py.

import Foundation

enum Feature: String, CaseIterable, Encodable {
    case pointRead = "point_read"
    case firstRow = "first_row"
    case textSearch = "text_search"
    case readTransaction = "read_transaction"
    case executeMany = "execute_many"
    case join, scan, rows, objects, stream, write, transaction, inserts, script
}

/// A row of the features `rows`, `objects` and `stream`.
struct Item: Decodable {
    let id: Int
    let author: Int
    let title: String
    let price: Double
}

struct Workload: Decodable {
    let rows: Int
    let sql: [String: String]

    var body: String { String(repeating: "x", count: 100) }
    var insertCount: Int { min(rows, 2000) }
    var manyCount: Int { min(rows, 10_000) }

    var script: String {
        let body = body
        return (0..<manyCount).map { "INSERT INTO note(author, body) VALUES (\($0), '\(body)');\n" }
            .joined()
    }

    subscript(name: String) -> String { sql[name]! }

    func author(for key: Int) -> Int { (key - 1) % (rows / 10) + 1 }

    func word(for key: Int) -> String { "w\(key % 1000)" }

    /// The keys that a read-only transaction reads.
    func neighbors(of key: Int) -> [Int] { [key, key / 2 + 1, key / 3 + 1] }
}

@main
enum Worker {
    static func main() async throws {
        let folder = CommandLine.arguments[1]
        let file = try Data(contentsOf: URL(fileURLWithPath: folder + "/workload.json"))
        let workload = try JSONDecoder().decode(Workload.self, from: file)
        let plain = Plain(folder + "/plain.db", workload)
        let replicated = try await Replicated(folder + "/node", workload)
        try answer(String(decoding: JSONEncoder().encode(Feature.allCases), as: UTF8.self))
        while let words = readLine()?.split(separator: " ").map(String.init) {
            let (feature, count, seed) = (
                Feature(rawValue: words[0])!, Int(words[2])!, Int(words[3])!
            )
            let keys = (0..<count).map { (seed + $0 * 7919) % workload.rows + 1 }
            let began = ContinuousClock.now
            let check =
                words[1] == "sqlite"
                ? plain.run(feature, keys) : try await replicated.run(feature, keys)
            try answer("\(began.duration(to: .now) / .seconds(1)) \(check)")
        }
        try await replicated.node.shutdown()
    }

    private static func answer(_ line: String) throws {
        try FileHandle.standardOutput.write(contentsOf: Data((line + "\n").utf8))
    }
}
