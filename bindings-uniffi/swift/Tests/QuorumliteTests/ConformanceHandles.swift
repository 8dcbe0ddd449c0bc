import XCTest

@testable import Quorumlite

/// The handles that stay open between the steps of a conformance case. Releasing it closes them.
final class Handles {
    let session: Session
    private let node: Node
    private var results = ResultQueue()
    private var watcher: Task<Void, Never>?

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
