import Foundation
import XCTest

@testable import Quorumlite

/// Sessions, scripts, backups and savepoints.
final class SessionTests: NodeTestCase {
    private func withTable() async throws -> Node {
        let node = try await standalone()
        try await node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
        return node
    }

    private func values(_ node: Node) async throws -> [[Value]] {
        try await node.query("SELECT v FROM t ORDER BY id").values
    }

    func testASessionAcceptsTransactionStatements() async throws {
        let node = try await withTable()
        let session = try node.session()
        try await session.execute("BEGIN")
        let result = try await session.execute("INSERT INTO t(v) VALUES (?) RETURNING v", ["a"])
        XCTAssertEqual(result.rows.values, [["a"]])
        XCTAssertTrue(session.inTransaction)
        let inside = try await session.execute("SELECT v FROM t").rows.count
        let outside = try await values(node)
        XCTAssertEqual([inside, outside.count], [1, 0])
        try await session.execute("COMMIT")
        XCTAssertFalse(session.inTransaction)
        XCTAssertEqual(session.lastInsertRowid, 1)
        XCTAssertEqual([session.changes, session.totalChanges], [1, 1])
        let rowid = try await session.execute("SELECT last_insert_rowid()").rows
        XCTAssertEqual(rowid.values, [[1]])
        try await assertFails("Sql", "SQLITE_ERROR") { try await session.execute("ROLLBACK") }

        try await session.execute("BEGIN")
        try await session.executeBatch([Statement("INSERT INTO t(v) VALUES (?)", [2])])
        // Closing rolls back the open transaction.
        try await session.close()
        try await session.close()
        let left = try await values(node)
        XCTAssertEqual(left, [["a"]])
        try await assertFails("Closed") { try await session.execute("SELECT 1") }
    }

    func testASessionSeesWritesFromAnother() async throws {
        let node = try await withTable()
        let session = try node.session(timeout: 60, idleTimeout: 60, totalTimeout: 60)
        try await session.execute("INSERT INTO t(v) VALUES (1)")
        let other = try node.session(consistency: .none, after: session.index)
        let seen = try await other.execute("SELECT v FROM t").rows
        XCTAssertEqual(seen.values, [[1]])
    }

    func testInImmediateModeAPlainBeginTakesTheWriteLock() async throws {
        let node = try await withTable()
        let holder = try node.session(transactionMode: .immediate)
        let other = try node.session()
        try await other.execute("PRAGMA busy_timeout = 0")
        try await holder.execute("BEGIN")
        try await other.execute("BEGIN")
        try await assertFails("Busy", "SQLITE_BUSY") {
            try await other.execute("INSERT INTO t(v) VALUES (1)")
        }
        try await holder.execute("COMMIT")
        try await other.execute("INSERT INTO t(v) VALUES (2)")
        try await other.execute("COMMIT")
        let written = try await values(node)
        XCTAssertEqual(written, [[2]])
    }

    func testStatementsAreDescribed() async throws {
        let node = try await withTable()
        let session = try node.session()
        let info = try await session.describe("SELECT id, v + ? FROM t WHERE v = :v; SELECT 'é'")
        XCTAssertEqual(info.parameters, [nil, ":v"])
        XCTAssertEqual(
            info.columns,
            [
                ColumnInfo(
                    name: "id", declaredType: "INTEGER", origin: "id", table: "t", database: "main"),
                ColumnInfo(
                    name: "v + ?", declaredType: nil, origin: nil, table: nil, database: nil),
            ])
        XCTAssertTrue(info.readOnly)
        XCTAssertEqual(info.tail, " SELECT 'é'")
        let delete = try await session.describe("DELETE FROM t")
        XCTAssertFalse(delete.readOnly)
    }

    func testAScriptRunsFromTextAndFromAFile() async throws {
        let node = try await withTable()
        let script = "INSERT INTO t(v) VALUES ('a;b');\nINSERT INTO t(v) VALUES (2), (3);"
        let summary = try await node.executeScript(script)
        XCTAssertEqual([summary.statements, summary.rowsAffected, summary.commands], [2, 3, 1])
        let folder = try directory()
        let path = folder + "/script.sql"
        try (script + "\nINSERT INTO nowhere VALUES (1);")
            .write(toFile: path, atomically: true, encoding: .utf8)
        try await assertFails("Sql") { try await node.executeScriptFile(path, timeout: 30) }
        let left = try await values(node)
        XCTAssertEqual(left.count, 3)
        try await assertFails("Unavailable", "DISK_ERROR") {
            try await node.executeScriptFile(folder + "/none.sql")
        }
    }

    func testPointInTimeRecovery() async throws {
        let (url, key) = (try directory() + "/store", "a key that nobody guesses")
        let backups = Backups(url: url, key: key, continuous: 0.02)
        XCTAssertFalse("\(backups) \(String(reflecting: backups))".contains(key))
        let node = try await open(Config(directory: ":memory:", backups: backups))
        func backedUp() async throws {
            let index = try node.status().appliedIndex
            try await eventually("a backup") { try node.status().backupIndex >= index }
        }
        try await node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
        try await backedUp()
        try await node.execute("INSERT INTO t(v) VALUES ('a')")
        let (index, time) = (try node.status().appliedIndex, Date())
        try await node.execute("DELETE FROM t")
        try await backedUp()
        try await node.shutdown()
        for (restore, rows) in [
            (Restore(url: url, key: key), 0),
            (Restore(url: url, key: key, toIndex: index), 1),
            (Restore(url: url, key: key, toTime: time), 1),
        ] {
            let again = try await open(Config(directory: ":memory:", restore: restore))
            let kept = try await values(again)
            XCTAssertEqual(kept.count, rows)
            try await again.shutdown()
        }
    }

    func testBackupsAndDumpsCanBeRestored() async throws {
        let node = try await withTable()
        try await node.execute("INSERT INTO t(v) VALUES ('a')")
        let path = try directory() + "/copy.db"
        let made = try await node.backup(path, vacuum: true)
        XCTAssertEqual(made.index, try node.status().appliedIndex)
        XCTAssertEqual(Int(made.bytes), try Data(contentsOf: URL(fileURLWithPath: path)).count)
        let again = try await open(Config(directory: ":memory:", importFile: path))
        let kept = try await values(again)
        XCTAssertEqual(kept.count, 1)
        try await again.shutdown()
        try await assertFails("Config", "CONFIG_EXISTS") { try await node.backup(path) }
        try await node.backup(path, format: .sql, overwrite: true)
        try await node.execute("DROP TABLE t")
        try await node.executeScriptFile(path)
        let left = try await values(node)
        XCTAssertEqual(left.count, 1)
        try await node.backup(path, overwrite: true, compress: true)
        XCTAssertEqual(FileManager.default.contents(atPath: path)?.first, 0x1f)
        try await node.execute("DELETE FROM t")
        try await node.load(path)
        let loaded = try await values(node)
        XCTAssertEqual(loaded.count, 1)
    }

    func testAnEncryptedBackupLoadsOnlyWithItsKey() async throws {
        let node = try await withTable()
        let key = "the key of this backup"
        let file = FileManager.default.temporaryDirectory.appendingPathComponent(UUID().uuidString)
        defer { try? FileManager.default.removeItem(at: file) }
        try await node.execute("INSERT INTO t(v) VALUES (1)")
        try await node.backup(file.path, key: key)
        let refused = try await failure { try await node.load(file.path) }
        XCTAssertEqual((refused as? QuorumliteError)?.code, "CONFIG_LOAD")
        try await node.load(file.path, key: key)

        try await node.execute("DELETE FROM t")
        var rest = [try Data(contentsOf: file)]
        try await node.load(from: { rest.popLast() }, key: key)
        let loaded = try await values(node)
        XCTAssertEqual(loaded.count, 1)
    }

    func testBackupAndLoadThroughStreams() async throws {
        struct TestError: Error {}
        let node = try await withTable()
        let index = try await node.execute("INSERT INTO t(v) VALUES (randomblob(1500000))").index
        let writes = Task {
            for _ in 0..<2 { try await node.execute("INSERT INTO t(v) VALUES (1)") }
        }
        var (chunks, updates) = ([Data](), [BackupProgress]())
        let made = try await node.backup(
            to: { chunks.append($0) }, after: index + 2, progress: { updates.append($0) })
        try await writes.value
        XCTAssertEqual(made.index, index + 2)
        XCTAssertEqual(Int(made.bytes), chunks.map(\.count).reduce(0, +))
        XCTAssertEqual(updates.last, .init(stage: "check", done: made.bytes, total: made.bytes))

        try await node.execute("DELETE FROM t")
        var rest = chunks[...]
        let broken = try await failure {
            try await node.load(from: {
                guard let chunk = rest.popFirst() else { throw TestError() }
                return chunk
            })
        }
        XCTAssertTrue(broken is TestError, "\(broken)")
        let unchanged = try await values(node)
        XCTAssertEqual(unchanged.count, 0)
        rest = chunks[...]
        try await node.load(from: { rest.popFirst() })
        let loaded = try await values(node)
        XCTAssertEqual(loaded.count, 3)
        let full = try await failure { try await node.backup(to: { _ in throw TestError() }) }
        XCTAssertTrue(full is TestError, "\(full)")

        let waiting = Task { try await node.backup(to: { _ in }, after: .max) }
        waiting.cancel()
        let cancelled = try await failure { try await waiting.value }
        XCTAssertTrue(cancelled is CancellationError, "\(cancelled)")
    }

    func testASavepointIsReleasedOrRolledBack() async throws {
        struct TestError: Error {}
        let node = try await withTable()
        try await node.transaction { tx in
            let kept = try await tx.inSavepoint { tx in
                try await tx.execute("INSERT INTO t(v) VALUES (1)").rowsAffected
            }
            XCTAssertEqual(kept, 1)
            let error = try await failure {
                try await tx.inSavepoint { tx in
                    try await tx.execute("INSERT INTO t(v) VALUES (2)")
                    try await tx.inSavepoint { try await $0.execute("INSERT INTO t(v) VALUES (3)") }
                    throw TestError()
                }
            }
            XCTAssertTrue(error is TestError, "\(error)")

            let (begun, begin) = AsyncStream.makeStream(of: Void.self)
            let task = Task {
                defer { begin.finish() }
                try await tx.inSavepoint { tx in
                    try await tx.execute("INSERT INTO t(v) VALUES (4)")
                    begin.finish()
                    try await Task.sleep(nanoseconds: 60_000_000_000)
                }
            }
            for await _ in begun {}
            task.cancel()
            _ = await task.result
            let seen = try await tx.query("SELECT v FROM t")
            XCTAssertEqual(seen.values, [[1]])
        }
        let left = try await values(node)
        XCTAssertEqual(left, [[1]])
    }
}
