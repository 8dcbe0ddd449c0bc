internal import QuorumliteFFI

/// The transactions whose callbacks enclose the current call, so that a write does not wait for one
/// of them.
private let enclosing = TaskLocal<[Transaction]>(wrappedValue: [])

/// Runs `body`, the callback of `transaction`.
func within<T: Sendable>(
    _ transaction: Transaction,
    isolation: isolated (any Actor)? = #isolation,
    _ body: (Transaction) async throws -> T
) async throws -> T {
    // A chain of tasks that each start within the previous transaction must not keep them all.
    let outer = enclosing.get().filter { $0.index == nil }
    return try await enclosing.withValue(outer + [transaction]) {
        try await body(transaction)
    }
}

/// Throws `CONFIG_DEADLOCK` if an enclosing transaction has the write lock of `database`.
func checkWrite(_ database: NativeNode) throws {
    for transaction in enclosing.get() {
        try mapErrors { try database.checkWriteWithin(enclosing: transaction.sqlHandle.direct.key) }
    }
}
