import Foundation
internal import QuorumliteFFI

/// Reads a result in the format of `src/rows.rs`.
private struct PackedRows {
    let bytes: UnsafeRawBufferPointer
    var offset = 0

    mutating func rows() -> Rows {
        let width = Int(number(UInt32.self))
        let count = Int(number(UInt32.self))
        let header = (0..<width).map { _ in (name: value().string ?? "", type: value().string) }
        let values = (0..<count).map { _ in (0..<width).map { _ in value() } }
        return Rows(columns: header.map(\.name), values: values, declaredTypes: header.map(\.type))
    }

    private mutating func value() -> Value {
        switch number(UInt8.self) {
        case 1: .integer(number(Int64.self))
        case 2: .real(Double(bitPattern: number(UInt64.self)))
        case 3: .text(String(decoding: slice(), as: UTF8.self))
        case 4: .blob(Data(slice()))
        default: .null
        }
    }

    private mutating func number<T: FixedWidthInteger & BitwiseCopyable>(_ type: T.Type) -> T {
        T(bigEndian: take(MemoryLayout<T>.size).loadUnaligned(as: type))
    }

    private mutating func slice() -> UnsafeRawBufferPointer { take(Int(number(UInt32.self))) }

    private mutating func take(_ count: Int) -> UnsafeRawBufferPointer {
        precondition(count <= bytes.count - offset, "the native library is of another version")
        defer { offset += count }
        return UnsafeRawBufferPointer(rebasing: bytes[offset..<offset + count])
    }
}

extension Rows {
    init(_ rows: QuorumliteFFI.Rows) {
        self = rows.packed.withUnsafeBytes {
            var reader = PackedRows(bytes: $0)
            return reader.rows()
        }
    }
}
