import Foundation
internal import QuorumliteFFI

/// A Swift type that can be bound to a parameter.
///
/// `UInt` and `UInt64` do not conform, because SQLite's integers are signed. Use `Int64(exactly:)`,
/// or store text.
public protocol ValueConvertible: Sendable {
    /// The value that is stored.
    var quorumliteValue: Value { get }
}

/// A Swift type that a column can be read as; see `Row.get`.
public protocol ValueReadable {
    /// Returns nil if the stored value has another type or does not fit.
    init?(quorumliteValue value: Value)
}

extension Value: ValueConvertible, ValueReadable {
    public var quorumliteValue: Value { self }
    public init(quorumliteValue value: Value) { self = value }
}

/// Integers that always fit in an `Int64`.
public protocol SignedStorable: FixedWidthInteger, ValueConvertible, ValueReadable {}

extension SignedStorable {
    @inlinable public var quorumliteValue: Value { .integer(Int64(self)) }

    @inlinable
    public init?(quorumliteValue value: Value) {
        guard case .integer(let v) = value else { return nil }
        self.init(exactly: v)
    }
}

extension Int: SignedStorable {}
extension Int8: SignedStorable {}
extension Int16: SignedStorable {}
extension Int32: SignedStorable {}
extension Int64: SignedStorable {}
extension UInt8: SignedStorable {}
extension UInt16: SignedStorable {}
extension UInt32: SignedStorable {}

/// Stored as the integers 1 and 0.
extension Bool: ValueConvertible, ValueReadable {
    @inlinable public var quorumliteValue: Value { .integer(self ? 1 : 0) }

    @inlinable
    public init?(quorumliteValue value: Value) {
        switch value {
        case .integer(0): self = false
        case .integer(1): self = true
        default: return nil
        }
    }
}

extension Double: ValueConvertible, ValueReadable {
    @inlinable public var quorumliteValue: Value { .real(self) }

    @inlinable
    public init?(quorumliteValue value: Value) {
        guard case .real(let v) = value else { return nil }
        self = v
    }
}

extension Float: ValueConvertible {
    public var quorumliteValue: Value { .real(Double(self)) }
}

extension String: ValueConvertible, ValueReadable {
    @inlinable public var quorumliteValue: Value { .text(self) }

    @inlinable
    public init?(quorumliteValue value: Value) {
        guard case .text(let v) = value else { return nil }
        self = v
    }
}

extension Substring: ValueConvertible {
    public var quorumliteValue: Value { .text(String(self)) }
}

extension Data: ValueConvertible, ValueReadable {
    public var quorumliteValue: Value { .blob(self) }

    public init?(quorumliteValue value: Value) {
        guard case .blob(let v) = value else { return nil }
        self = v
    }
}

/// Stored as text in UTC, rounded to microseconds, such as `2027-01-04 12:30:00.250`. A date outside
/// the years 0 to 9999 is stored as the nearest one within them.
///
/// Read from ISO 8601 text, which is in UTC unless it has an offset, or from seconds since 1970.
extension Date: ValueConvertible, ValueReadable {
    public var quorumliteValue: Value {
        guard let text = dateToText(seconds: timeIntervalSinceReferenceDate) else { return .null }
        return .text(text)
    }

    public init?(quorumliteValue value: Value) {
        switch value {
        case .integer(let seconds): self.init(timeIntervalSince1970: Double(seconds))
        case .real(let seconds): self.init(timeIntervalSince1970: seconds)
        case .text(let text):
            guard let seconds = dateFromText(text: text) else { return nil }
            self.init(timeIntervalSinceReferenceDate: seconds)
        case .null, .blob: return nil
        }
    }
}

/// Stored as lower-case text. Read from text, or from a BLOB of 16 bytes.
extension UUID: ValueConvertible, ValueReadable {
    public var quorumliteValue: Value { .text(uuidString.lowercased()) }

    public init?(quorumliteValue value: Value) {
        switch value {
        case .text(let text): self.init(uuidString: text)
        case .blob(let data) where data.count == 16:
            self.init(uuid: data.withUnsafeBytes { $0.loadUnaligned(as: uuid_t.self) })
        default: return nil
        }
    }
}

/// The element of an array that is stored as a BLOB: `UInt8`, or `Float` for a vector.
public protocol BlobElement: Sendable {
    /// The stored bytes of an array.
    static func quorumliteBlob(of elements: [Self]) -> Data
    /// Returns nil if `blob` is not the stored form of an array.
    static func elements(quorumliteBlob blob: Data) -> [Self]?
}

extension UInt8: BlobElement {
    public static func quorumliteBlob(of elements: [UInt8]) -> Data { Data(elements) }
    public static func elements(quorumliteBlob blob: Data) -> [UInt8]? { [UInt8](blob) }
}

/// Each element has 32 bits, in little-endian order.
extension Float: BlobElement {
    public static func quorumliteBlob(of elements: [Float]) -> Data {
        elements.map(\.bitPattern.littleEndian).withUnsafeBytes { Data($0) }
    }

    public static func elements(quorumliteBlob blob: Data) -> [Float]? {
        let size = MemoryLayout<Float>.size
        guard blob.count.isMultiple(of: size) else { return nil }
        return blob.withUnsafeBytes { (bytes: UnsafeRawBufferPointer) in
            stride(from: 0, to: bytes.count, by: size).map { offset in
                let bits = bytes.loadUnaligned(fromByteOffset: offset, as: UInt32.self)
                return Float(bitPattern: UInt32(littleEndian: bits))
            }
        }
    }
}

extension Array: ValueConvertible, ValueReadable where Element: BlobElement {
    public var quorumliteValue: Value { .blob(Element.quorumliteBlob(of: self)) }

    public init?(quorumliteValue value: Value) {
        guard let blob = value.data, let elements = Element.elements(quorumliteBlob: blob) else {
            return nil
        }
        self = elements
    }
}

/// Nil is NULL.
extension Optional: ValueConvertible where Wrapped: ValueConvertible {
    @inlinable public var quorumliteValue: Value { self?.quorumliteValue ?? .null }
}

extension Optional: ValueReadable where Wrapped: ValueReadable {
    @inlinable
    public init?(quorumliteValue value: Value) {
        if case .null = value {
            self = .none
            return
        }
        guard let wrapped = Wrapped(quorumliteValue: value) else { return nil }
        self = .some(wrapped)
    }
}
