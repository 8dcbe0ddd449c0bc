import Quorumlite
import XCTest

@testable import TodoData

final class TodoStoreTests: XCTestCase {
    private let folder = NSTemporaryDirectory() + "/todo-\(UUID())"
    private let address = "127.0.0.1:\(Int.random(in: 12_000..<32_000))"
    private var server: Node!
    private var store: TodoStore!
    private var token = ""

    private func startServer() async throws {
        server = try await Quorumlite.open(
            Config(directory: "\(folder)/server", listen: address, secret: "a secret for tests"))
    }

    private func openStore() async throws {
        store = try await TodoStore(directory: "\(folder)/device", servers: [address], token: token)
        // Closing ends the sequences, so that a failing test does not hang.
        Task { [node = store.node] in
            try await Task.sleep(for: .seconds(120))
            try await node.shutdown()
        }
    }

    override func setUp() async throws {
        try await startServer()
        try await server.createDatabase("users/bob")
        try await server.createDatabase("users/ann").execute(
            "CREATE TABLE todo(id TEXT PRIMARY KEY, text TEXT UNIQUE, done INTEGER DEFAULT 0)")
        token = try await server.issueToken("ann.phone", rights: .write, databases: ["users/ann"])
        try await openStore()
    }

    override func tearDown() async throws {
        try await store?.node.shutdown()
        try await server?.shutdown()
        try FileManager.default.removeItem(atPath: folder)
    }

    func testChangesTravelBothWays() async throws {
        let (ann, names) = try await (server.database("users/ann"), store.node.databases())
        XCTAssertEqual(names, ["users/ann"])
        try await ann.execute("INSERT INTO todo(id, text) VALUES ('a', 'milk'), ('b', 'tea')")
        _ = try await store.todos.first { $0.count == 2 }
        try await store.setDone("a", true)
        try await store.remove("b")
        let todos = try await store.todos.first { _ in true }
        XCTAssertEqual(todos, [Todo(id: "a", text: "milk", done: true)])
        _ = await store.syncState.first { $0.pending == 0 }
        let rows = try await ann.query("SELECT text FROM todo WHERE done")
        XCTAssertEqual(try rows.map { try $0.get("text") }, ["milk"])
    }

    func testOfflineChangesSurviveARestartAndRejectionsAreReported() async throws {
        try await store.node.suspend()
        try await server.database("users/ann").execute("INSERT INTO todo VALUES ('a', 'milk', 1)")
        try await server.shutdown()
        try await store.add("milk")
        try await store.add("tea")
        try await store.node.shutdown()

        try await openStore()
        var todos = try await store.todos.first { _ in true }
        var state = await store.syncState.first { _ in true }
        XCTAssertEqual(todos?.map(\.text), ["milk", "tea"])
        XCTAssertEqual(state, SyncState(connected: false, pending: 2, rejected: []))

        try await startServer()
        state = await store.syncState.first { $0.pending == 0 }
        todos = try await store.todos.first { _ in true }
        XCTAssertEqual(state?.rejected.map { $0.contains("UNIQUE") }, [true])
        XCTAssertEqual(todos?.map(\.text), ["milk", "tea"])
        XCTAssertEqual(todos?.map(\.done), [true, false])
        try await store.dismissRejected()
        state = await store.syncState.first { _ in true }
        XCTAssertEqual(state?.rejected, [])
    }
}
