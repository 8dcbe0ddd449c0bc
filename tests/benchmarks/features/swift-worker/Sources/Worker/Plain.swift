import CSQLite

/// The features through SQLite's C interface, with prepared statements.
final class Plain {
    private let db: OpaquePointer
    private let workload: Workload
    private let statements: [String: Prepared]
    private let script: String

    init(_ path: String, _ workload: Workload) {
        var opened: OpaquePointer?
        precondition(sqlite3_open(path, &opened) == 0)
        let db = opened!
        precondition(sqlite3_exec(db, "PRAGMA synchronous = FULL", nil, nil, nil) == 0)
        let sql = workload.sql.merging(["begin": "BEGIN", "commit": "COMMIT"]) { given, _ in given }
        self.db = db
        self.workload = workload
        statements = sql.mapValues { Prepared(db, $0) }
        script = "BEGIN;\(workload.script)COMMIT;"
    }

    /// Does one operation for each key, and returns the check.
    func run(_ feature: Feature, _ keys: [Int]) -> Int {
        let (point, adding) = (statements["point_read"]!, statements["insert"]!)
        let (begin, commit) = (statements["begin"]!, statements["commit"]!)
        let (db, workload, body) = (db, workload, workload.body)

        func sum(_ operation: (Int) -> Int) -> Int { keys.reduce(0) { $0 + operation($1) } }
        func read(_ key: Int) -> Int {
            point.bind(1, key).all { ($0.int(0), $0.text(1), $0.real(2)) }.reduce(0) { $0 + $1.0 }
        }
        func insert(_ key: Int) -> Int {
            adding.bind(1, key).bind(2, body).each { _ in }
            return Int(sqlite3_changes(db))
        }
        func transaction(_ work: () -> Int) -> Int {
            begin.each { _ in }
            defer { commit.each { _ in } }
            return work()
        }
        func inserts(_ count: Int) -> Int {
            sum { key in transaction { (0..<count).reduce(0) { $0 + insert(key + $1) } } }
        }

        switch feature {
        case .pointRead:
            return sum(read)
        case .firstRow:
            let query = statements["first_row"]!
            return sum { query.bind(1, $0).first { ($0.int(0), $0.text(1)) }?.0 ?? 0 }
        case .join:
            let query = statements["join"]!
            return sum {
                query.bind(1, workload.author(for: $0)).all { ($0.int(0), $0.text(1), $0.text(2)) }
                    .reduce(0) { $0 + $1.0 }
            }
        case .scan:
            let query = statements["scan"]!
            return sum { _ in query.all { $0.int(0) + $0.int(1) }[0] }
        case .rows, .objects:
            let query = statements["rows"]!
            return sum { _ in query.all(Item.init(row:)).reduce(0) { $0 + $1.id } }
        case .stream:
            let query = statements["stream"]!
            return sum { _ in
                var ids = 0
                query.each { ids += Item(row: $0).id }
                return ids
            }
        case .textSearch:
            let query = statements["text_search"]!
            return sum { query.bind(1, workload.word(for: $0)).all { $0.int(0) }.reduce(0, +) }
        case .readTransaction:
            return sum { key in
                transaction { workload.neighbors(of: key).reduce(0) { $0 + read($1) } }
            }
        case .write:
            return sum(insert)
        case .transaction:
            return sum { key in transaction { read(key) + insert(key) } }
        case .inserts:
            return inserts(workload.insertCount)
        case .executeMany:
            return inserts(workload.manyCount)
        case .script:
            let before = sqlite3_total_changes(db)
            for _ in keys { precondition(sqlite3_exec(db, script, nil, nil, nil) == 0) }
            return Int(sqlite3_total_changes(db) - before)
        }
    }
}

private struct Prepared {
    private var handle: OpaquePointer?

    init(_ db: OpaquePointer, _ sql: String) {
        precondition(sqlite3_prepare_v2(db, sql, -1, &handle, nil) == 0)
    }

    func bind(_ index: Int32, _ value: Int) -> Prepared {
        precondition(sqlite3_bind_int64(handle, index, Int64(value)) == 0)
        return self
    }

    func bind(_ index: Int32, _ text: String) -> Prepared {
        let transient = unsafeBitCast(
            -1, to: (@convention(c) (UnsafeMutableRawPointer?) -> Void).self)
        precondition(sqlite3_bind_text(handle, index, text, -1, transient) == 0)
        return self
    }

    func each(_ use: (Prepared) -> Void) {
        while sqlite3_step(handle) == SQLITE_ROW { use(self) }
        precondition(sqlite3_reset(handle) == 0)
    }

    func all<T>(_ convert: (Prepared) -> T) -> [T] {
        var rows: [T] = []
        each { rows.append(convert($0)) }
        return rows
    }

    func first<T>(_ convert: (Prepared) -> T) -> T? {
        defer { precondition(sqlite3_reset(handle) == 0) }
        return sqlite3_step(handle) == SQLITE_ROW ? convert(self) : nil
    }

    func int(_ column: Int32) -> Int { Int(sqlite3_column_int64(handle, column)) }

    func real(_ column: Int32) -> Double { sqlite3_column_double(handle, column) }

    func text(_ column: Int32) -> String { String(cString: sqlite3_column_text(handle, column)) }
}

extension Item {
    fileprivate init(row: Prepared) {
        self.init(id: row.int(0), author: row.int(1), title: row.text(2), price: row.real(3))
    }
}
