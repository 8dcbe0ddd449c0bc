// Times calls beside prepared statements of SQLite's C API (WAL, synchronous=FULL).
// Arguments: a directory for the databases, and optionally the seconds for each measurement.

import CSQLite
import Foundation
import Quorumlite

struct Item: Decodable {
    let id: Int64
    let name: String
    let score: Double
}

let rowCount = 10_000
let scan = "SELECT id, name, score FROM items"
let point = scan + " WHERE id = ?"
let update = "UPDATE items SET score = score + 1 WHERE id = ?"
let insertCount: Int64 = 2000
let insert = "INSERT INTO added(name, score) VALUES ('item', ?)"
// Begins each transaction of inserts, so that the table does not grow.
let clear = "DELETE FROM added"
let schema = """
    CREATE TABLE added(id INTEGER PRIMARY KEY, name TEXT, score REAL);
    CREATE TABLE items(id INTEGER PRIMARY KEY, name TEXT, score REAL);
    WITH RECURSIVE c(x) AS (SELECT 0 UNION ALL SELECT x + 1 FROM c LIMIT \(rowCount))
    INSERT INTO items SELECT x, 'item number ' || x, x / 4.0 FROM c;
    """

func items(_ rows: Rows) throws -> [Item] {
    try rows.map { try Item(id: $0.get(0), name: $0.get(1), score: $0.get(2)) }
}

func items(_ statement: OpaquePointer?) -> [Item] {
    var items: [Item] = []
    while sqlite3_step(statement) == SQLITE_ROW {
        items.append(
            Item(
                id: sqlite3_column_int64(statement, 0),
                name: String(cString: sqlite3_column_text(statement, 1)),
                score: sqlite3_column_double(statement, 2)))
    }
    precondition(sqlite3_reset(statement) == 0)
    return items
}

/// The microseconds of a call, in the median of seven rounds.
func time(rows: Int, _ call: (Int64) async throws -> [Item]) async rethrows -> Double {
    let seconds = CommandLine.arguments.dropFirst(2).first.flatMap(Double.init) ?? 3
    var rounds: [Double] = []
    for _ in 0..<7 {
        let start = ContinuousClock.now
        var calls = 0
        while start.duration(to: .now) < .seconds(seconds / 7) {
            for _ in 0..<10 {
                calls += 1
                let result = try await call(Int64(calls * 7919 % rowCount))
                precondition(result.count == rows)
            }
        }
        rounds.append(start.duration(to: .now) / .microseconds(calls))
    }
    return rounds.sorted()[3]
}

func prepare(_ db: OpaquePointer?, _ sql: String) -> OpaquePointer? {
    var statement: OpaquePointer?
    precondition(sqlite3_prepare_v2(db, sql, -1, &statement, nil) == 0)
    return statement
}

func report(_ label: String, _ theirs: Double, _ ours: Double) {
    print("| \(label)", String(format: "| %.1f | %.1f | %.2f |", theirs, ours, ours / theirs))
}

func timeTransactions(_ node: Node, _ db: OpaquePointer?) async throws {
    let (begin, commit) = (prepare(db, "BEGIN"), prepare(db, "COMMIT"))
    let (clearing, inserting) = (prepare(db, clear), prepare(db, insert))
    let reading = prepare(db, point)

    let theirInserts = await time(rows: 0) { id in
        _ = items(begin)
        _ = items(clearing)
        for i in 0..<insertCount {
            sqlite3_bind_int64(inserting, 1, id + i)
            _ = items(inserting)
        }
        return items(commit)
    }
    let ourInserts = try await time(rows: 0) { id in
        try await node.transaction { tx -> [Item] in
            try await tx.execute(clear)
            for i in 0..<insertCount { try await tx.execute(insert, [id + i]) }
            return []
        }
    }
    report("2,000 inserts in a transaction", theirInserts, ourInserts)

    let theirReads = await time(rows: 3) { id in
        var all = items(begin)
        for key in [id, id / 2, id / 3] {
            sqlite3_bind_int64(reading, 1, key)
            all += items(reading)
        }
        return all + items(commit)
    }
    let ourReads = try await time(rows: 3) { id in
        try await node.transaction(readOnly: true) { tx -> [Item] in
            var all: [Item] = []
            for key in [id, id / 2, id / 3] { all += try items(await tx.query(point, [key])) }
            return all
        }
    }
    report("a read-only transaction of three queries", theirReads, ourReads)
}

/// Call it last, because it adds the VFS to the system's SQLite.
func timeWriteBesideDriver(_ node: Node) async throws {
    let file = try DatabaseFile(node)
    var db: OpaquePointer?
    precondition(sqlite3_open(file.path, &db) == 0)
    try file.prepare(db)
    let updating = prepare(db, update)
    let theirs = await time(rows: 0) { id in
        sqlite3_bind_int64(updating, 1, id)
        return items(updating)
    }
    sqlite3_finalize(updating)
    precondition(sqlite3_close(db) == 0)
    let ours = try await time(rows: 0) { try items(await node.execute(update, [$0]).rows) }
    report("write, beside SQLite's commit through Quorumlite", theirs, ours)
}

func run(in dir: String) async throws {
    let node = try await open(Config(directory: dir + "/node"))
    try await node.executeScript(schema)
    var db: OpaquePointer?
    precondition(sqlite3_open(dir + "/plain.db", &db) == 0)
    let pragmas = "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;"
    precondition(sqlite3_exec(db, pragmas + schema, nil, nil, nil) == 0)

    let cases: [(String, String, Int, (Int64) async throws -> [Item])] = [
        ("point read", point, 1, { try items(await node.query(point, [$0])) }),
        ("point read, `Codable`", point, 1, { try await node.query(point, [$0], as: Item.self) }),
        ("10,000 rows", scan, rowCount, { _ in try items(await node.query(scan)) }),
        ("10,000 rows, `Codable`", scan, rowCount, { _ in try await node.query(scan).decode() }),
        ("write", update, 0, { try items(await node.execute(update, [$0]).rows) }),
    ]
    print("| microseconds | SQLite \(String(cString: sqlite3_libversion())) | Quorumlite | ratio |")
    print("|---|--:|--:|--:|")
    for (label, sql, rows, call) in cases {
        let statement = prepare(db, sql)
        let theirs = await time(rows: rows) { id in
            if rows <= 1 { sqlite3_bind_int64(statement, 1, id) }
            return items(statement)
        }
        report(label, theirs, try await time(rows: rows, call))
    }
    try await timeTransactions(node, db)
    try await timeWriteBesideDriver(node)
    try await node.shutdown()
}

@main
enum Calls {
    static func main() async throws {
        let dir = "\(CommandLine.arguments[1])/calls-\(UUID())"
        try FileManager.default.createDirectory(atPath: dir, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: dir) }
        try await run(in: dir)
    }
}
