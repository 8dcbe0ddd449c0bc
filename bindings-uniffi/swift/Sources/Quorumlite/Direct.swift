internal import QuorumliteFFI
internal import QuorumliteFFIFFI

/// Makes the frequent calls of one native object (`src/direct`). It calls the C function of
/// `exchange` itself, because the generated code copies each buffer several times.
final class Direct: Sendable {
    typealias Writer = (inout Request) -> Void

    let key: UInt64
    // The key is valid while this is alive. The key of an attempt has no owner, and ends in `deinit`.
    private let owner: (any AnyObject & Sendable)?

    init(key: UInt64, of owner: (any AnyObject & Sendable)?) {
        self.key = key
        self.owner = owner
    }

    deinit {
        if owner == nil { _ = try? count(.release) }
    }

    /// Makes a call that never waits, and returns its number, if it has one.
    func count(_ kind: Request.Kind, _ arguments: Writer = { _ in }) throws -> UInt64? {
        try exchange(kind, arguments) { kind, reply in
            kind == .counted ? reply.number(UInt64.self) : nil
        }
    }

    /// Runs a call, and suspends only if it has to wait. If the task is cancelled, this throws at
    /// once. A database's write or a commit then continues, and any other call stops.
    @inline(__always)
    func run<T>(
        _ call: Request.Call, _ arguments: Writer = { _ in }, reading read: (inout Reply) -> T
    ) async throws -> T {
        try Task.checkCancellation()
        switch try start(call, arguments, read) {
        case .finished(let result): return result
        case .waiting(let call):
            guard await wait(for: call) else { throw CancellationError() }
            return try takeReply(call, read)
        }
    }

    /// Runs a call that has no result to its end, even if the task is cancelled.
    func complete(_ call: Request.Call, _ arguments: Writer = { _ in }) async throws {
        guard case .waiting(let call) = try start(call, arguments, { $0.done() }) else { return }
        _ = await call.finished()
        try takeReply(call) { $0.done() }
    }

    private enum Started<T> {
        case finished(T)
        case waiting(AwaitableCall)
    }

    @inline(__always)
    private func start<T>(
        _ call: Request.Call, _ arguments: Writer, _ read: (inout Reply) -> T
    ) throws -> Started<T> {
        try exchange(
            .startAwaitable,
            {
                $0.put(call)
                arguments(&$0)
            },
            { kind, reply in
                if kind == .finished { return .finished(read(&reply)) }
                precondition(kind == .awaitable, mismatch)
                return .waiting(AwaitableCall(unsafeFromHandle: reply.number()))
            })
    }

    /// Returns false if the task is cancelled first.
    private func wait(for call: AwaitableCall) async -> Bool {
        await withTaskCancellationHandler {
            await call.finished()
        } onCancel: {
            call.cancel()
        }
    }

    private func takeReply<T>(_ call: AwaitableCall, _ read: (inout Reply) -> T) throws -> T {
        try exchange(
            .takeReply, { $0.put(number: call.uniffiCloneHandle()) }, { _, reply in read(&reply) })
    }

    @inline(__always)
    private func exchange<T>(
        _ kind: Request.Kind, _ arguments: Writer, _ read: (Reply.Kind, inout Reply) -> T
    ) throws -> T {
        let answer = try send(kind, arguments)
        defer {
            var status = RustCallStatus()
            ffi_quorumlite_uniffi_rustbuffer_free(answer, &status)
        }
        var reply = Reply(UnsafeRawBufferPointer(start: answer.data, count: Int(answer.len)))
        return read(try reply.kind(), &reply)
    }

    private func send(_ kind: Request.Kind, _ arguments: Writer) throws -> RustBuffer {
        defer { withExtendedLifetime(self) {} }
        return try Request.withBytes(
            of: {
                $0.put(kind)
                arguments(&$0)
            },
            { bytes in
                guard let length = Int32(exactly: bytes.count) else { throw tooLarge }
                let start = bytes.baseAddress?.assumingMemoryBound(to: UInt8.self)
                // It reports every failure in its result, and none here.
                var status = RustCallStatus()
                return uniffi_quorumlite_uniffi_fn_func_exchange(
                    key, ForeignBytes(len: length, data: start), &status)
            })
    }
}

private let tooLarge = QuorumliteError.busy(
    .init(
        code: ErrorCode.busyCommandTooLarge,
        message: "the parameters are too large for one call: send fewer at once",
        retryable: false, maybeApplied: false, leader: nil, sqliteCode: nil))
