import Foundation
internal import QuorumliteFFI

/// Writes a direct call in UniFFI's format, straight from this package's types. A short one needs
/// no allocation.
struct Request {
    /// The variants of `DirectRequest` in `src/direct/messages.rs`.
    enum Kind: Int32 {
        case startAwaitable = 1
        case takeReply, begin, beginAgain, commitIndex, release
    }

    /// The variants of `SqlCall` in `src/sql.rs`.
    enum Call: Int32 {
        case query = 1
        case queryFirst, queryStream, execute, executeBatch, executeMany, nextRows
        case commitTransaction, rollBackTransaction, prepareRetry, beginSavepoint, endSavepoint
    }

    private var buffer: UnsafeMutableRawBufferPointer
    private var isOnHeap = false
    private var count = 0

    /// Passes what `write` has written to `use`, which must not keep it.
    @inline(__always)
    static func withBytes<T>(
        of write: (inout Request) -> Void, _ use: (UnsafeRawBufferPointer) throws -> T
    ) rethrows -> T {
        try withUnsafeTemporaryAllocation(byteCount: 1024, alignment: 1) { stack in
            var request = Request(buffer: stack)
            write(&request)
            defer { if request.isOnHeap { request.buffer.deallocate() } }
            return try use(.init(start: request.buffer.baseAddress, count: request.count))
        }
    }

    mutating func put(_ kind: Kind) { put(number: kind.rawValue) }

    mutating func put(_ call: Call) { put(number: call.rawValue) }

    mutating func put(_ flag: Bool) { put(number: UInt8(flag ? 1 : 0)) }

    @inline(__always)
    mutating func put<T: FixedWidthInteger & BitwiseCopyable>(number: T) {
        append(MemoryLayout<T>.size).storeBytes(of: number.bigEndian, as: T.self)
    }

    /// If it does not fit, then neither does the whole request, which `Direct` refuses.
    mutating func put(count: Int) { put(number: Int32(truncatingIfNeeded: count)) }

    mutating func put(_ text: String) {
        var text = text
        text.withUTF8 { put(counted: UnsafeRawBufferPointer($0)) }
    }

    mutating func put(_ statement: Statement) {
        put(statement.sql)
        put(statement.params)
    }

    mutating func put(_ params: Params) {
        switch params {
        case .positional(let values):
            put(variant: 1)
            put(count: values.count)
            for value in values { put(value) }
        case .named(let values):
            put(variant: 2)
            put(count: values.count)
            for (name, value) in values {
                put(name)
                put(value)
            }
        }
    }

    mutating func put(_ options: ReadOptions?) {
        put(options != nil)
        if let options { put { FfiConverterTypeReadOptions.write(options, into: &$0) } }
    }

    mutating func put(_ options: WriteOptions?) {
        put(options != nil)
        if let options { put { FfiConverterTypeWriteOptions.write(options, into: &$0) } }
    }

    mutating func put(_ options: TransactionOptions) {
        put { FfiConverterTypeTransactionOptions.write(options, into: &$0) }
    }

    /// Options are generated, and so is the code that writes them.
    private mutating func put(generated write: (inout [UInt8]) -> Void) {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(64)
        write(&bytes)
        bytes.withUnsafeBytes { put(bytes: $0) }
    }

    private mutating func put(_ value: Value) {
        switch value {
        case .null:
            put(variant: 1)
        case .integer(let number):
            put(variant: 2)
            put(number: number)
        case .real(let number):
            put(variant: 3)
            put(number: number.bitPattern)
        case .text(let text):
            put(variant: 4)
            put(text)
        case .blob(let data):
            put(variant: 5)
            data.withUnsafeBytes { put(counted: $0) }
        }
    }

    private mutating func put(variant: Int32) { put(number: variant) }

    private mutating func put(counted bytes: UnsafeRawBufferPointer) {
        put(count: bytes.count)
        put(bytes: bytes)
    }

    private mutating func put(bytes: UnsafeRawBufferPointer) {
        guard let start = bytes.baseAddress else { return }
        append(bytes.count).copyMemory(from: start, byteCount: bytes.count)
    }

    /// Adds `length` bytes, which the caller must fill.
    @inline(__always)
    private mutating func append(_ length: Int) -> UnsafeMutableRawPointer {
        if length > buffer.count - count { grow(by: length) }
        defer { count += length }
        return buffer.baseAddress.unsafelyUnwrapped + count
    }

    private mutating func grow(by length: Int) {
        let larger = UnsafeMutableRawBufferPointer.allocate(
            byteCount: 2 * buffer.count + length, alignment: 1)
        larger.copyMemory(from: UnsafeRawBufferPointer(rebasing: buffer[..<count]))
        if isOnHeap { buffer.deallocate() }
        (buffer, isOnHeap) = (larger, true)
    }
}
