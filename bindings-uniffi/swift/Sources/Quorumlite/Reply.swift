import Foundation
internal import QuorumliteFFI

/// Reads the reply to a direct call in UniFFI's format, straight into this package's types.
struct Reply {
    /// The variants of `DirectReply` in `src/direct/messages.rs`.
    enum Kind: Int32 {
        case done = 1
        case finished, awaitable, counted
    }

    /// The variants of `SqlReply` in `src/sql.rs`.
    private enum SqlKind: Int32 {
        case done = 1
        case queried, opened, executed, executedBatch, counted
    }

    private let bytes: UnsafeRawBufferPointer
    private var offset = 0

    init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

    /// Reads the start of the result of `exchange`.
    ///
    /// - Throws: the `QuorumliteError` of the call.
    mutating func kind() throws -> Kind {
        precondition(count() == bytes.count - offset, mismatch)
        if flag() {
            var rest = (data: Data(take(bytes.count - offset)), offset: 0)
            throw QuorumliteError(
                try mapErrors { try FfiConverterTypeNativeError.read(from: &rest) })
        }
        guard let kind = Kind(rawValue: number()) else { preconditionFailure(mismatch) }
        return kind
    }

    @inline(__always)
    mutating func number<T: FixedWidthInteger & BitwiseCopyable>(_ type: T.Type = T.self) -> T {
        T(bigEndian: take(MemoryLayout<T>.size).loadUnaligned(as: type))
    }

    @inline(__always)
    private mutating func take(_ count: Int) -> UnsafeRawBufferPointer {
        precondition(count <= bytes.count - offset, mismatch)
        defer { offset += count }
        return UnsafeRawBufferPointer(start: bytes.baseAddress.map { $0 + offset }, count: count)
    }

    private mutating func flag() -> Bool { number(UInt8.self) != 0 }

    private mutating func count() -> Int { Int(number(UInt32.self)) }
}

// The replies to SQL calls.
extension Reply {
    mutating func done() { expect(.done) }

    mutating func queried() -> Rows {
        expect(.queried)
        return rows()
    }

    /// Nil at the end of a stream.
    mutating func nextRows() -> Rows? { number() == SqlKind.done.rawValue ? nil : rows() }

    mutating func opened() -> NativeStream {
        expect(.opened)
        return NativeStream(unsafeFromHandle: number())
    }

    mutating func executed() -> TransactionResult {
        expect(.executed)
        return written()
    }

    mutating func executedBatch() -> [TransactionResult] {
        expect(.executedBatch)
        return (0..<count()).map { _ in written() }
    }

    mutating func counted() -> UInt64 {
        expect(.counted)
        return number()
    }

    private mutating func expect(_ kind: SqlKind) {
        let found: Int32 = number()
        precondition(found == kind.rawValue, mismatch)
    }

    private mutating func written() -> TransactionResult {
        let result = ExecuteResult(
            rowsAffected: Int(clamping: number(UInt64.self)), lastInsertRowid: number(),
            index: number(), rows: rows(), outboxId: flag() ? number(UInt64.self) : nil)
        let provisional = flag() ? NativeTransactionResult(unsafeFromHandle: number()) : nil
        return TransactionResult(result: result, provisional: provisional)
    }
}

// The format of `src/rows.rs`.
extension Reply {
    private mutating func rows() -> Rows {
        var packed = Reply(slice())
        return packed.packedRows()
    }

    fileprivate mutating func packedRows() -> Rows {
        if bytes.isEmpty { return Rows(columns: [], values: []) }
        let (width, height) = (count(), count())
        var (columns, types) = ([String](), [String?]())
        columns.reserveCapacity(width)
        types.reserveCapacity(width)
        for _ in 0..<width {
            columns.append(value().string ?? "")
            types.append(value().string)
        }
        let values = Array(count: height) { Array(count: width) { value() } }
        return Rows(columns: columns, values: values, declaredTypes: types)
    }

    @inline(__always)
    private mutating func value() -> Value {
        switch number(UInt8.self) {
        case 1: .integer(number())
        case 2: .real(Double(bitPattern: number()))
        case 3: .text(String(decoding: slice(), as: UTF8.self))
        case 4: .blob(Data(slice()))
        default: .null
        }
    }

    @inline(__always)
    private mutating func slice() -> UnsafeRawBufferPointer { take(count()) }
}

extension Rows {
    init(_ rows: QuorumliteFFI.Rows) {
        self = rows.packed.withUnsafeBytes {
            var packed = Reply($0)
            return packed.packedRows()
        }
    }
}

extension Array {
    /// Unlike `map`, this checks neither the capacity nor the uniqueness for each element.
    @inline(__always)
    fileprivate init(count: Int, _ next: () -> Element) {
        self.init(unsafeUninitializedCapacity: count) { elements, initialized in
            for index in 0..<count { elements.initializeElement(at: index, to: next()) }
            initialized = count
        }
    }
}

let mismatch = "the native library is of another version"
