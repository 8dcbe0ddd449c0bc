import Foundation

/// A finished statement, for `Node.onStatement`. It has no parameters, because those may be secret.
public struct StatementEvent: Sendable {
    /// The text. That of a batch has each of its statements, separated by `"; "`.
    public let sql: String
    /// The name of the database.
    public let database: String
    /// How many seconds the call took, including its waits for the write lock and for other nodes.
    /// For a stream, this is the time to start it.
    public let duration: TimeInterval
    /// The `QuorumliteError` or `CancellationError`, if it failed.
    public let error: (any Error)?
}

/// The function of `Node.onStatement`, which a node shares with all handles that come from it.
final class StatementHook: @unchecked Sendable {
    typealias Function = @Sendable (StatementEvent) throws -> Void

    // Guards `stored`; never held while the function runs. Each statement takes it, and an
    // `NSLock` costs several times as much on Linux.
    private let mutex = UnsafeMutablePointer<pthread_mutex_t>.allocate(capacity: 1)
    private var stored: Function?

    init() { pthread_mutex_init(mutex, nil) }

    deinit {
        pthread_mutex_destroy(mutex)
        mutex.deallocate()
    }

    var function: Function? {
        get { locked { stored } }
        set { locked { stored = newValue } }
    }

    private func locked<T>(_ body: () -> T) -> T {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        return body()
    }
}

/// Reports the statements of one database to the hook.
struct Tracer: Sendable {
    let hook: StatementHook
    let database: String

    /// Runs a statement, and reports it when it has ended.
    @inline(__always)
    func run<T>(_ sql: @autoclosure () -> String, _ call: () async throws -> T) async throws -> T {
        let began = hook.function == nil ? nil : DispatchTime.now()
        do {
            let result = try await call()
            if let began { report(sql(), began, nil) }
            return result
        } catch {
            if let began { report(sql(), began, error) }
            throw error
        }
    }

    private func report(_ sql: String, _ began: DispatchTime, _ error: (any Error)?) {
        let nanoseconds = DispatchTime.now().uptimeNanoseconds - began.uptimeNanoseconds
        let event = StatementEvent(
            sql: sql, database: database, duration: Double(nanoseconds) / 1e9, error: error)
        do {
            try hook.function?(event)
        } catch {
            // A fault in the hook must not make a committed write look like a failed one.
            NSLog("%@", "Quorumlite: the function of onStatement has failed: \(error)")
        }
    }
}

extension [Statement] {
    /// The text of a batch in a `StatementEvent`.
    var joinedSQL: String { map(\.sql).joined(separator: "; ") }
}
