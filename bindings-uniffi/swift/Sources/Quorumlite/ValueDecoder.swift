import Foundation

/// Decodes one column of a row, by the rules of `Row.decode`.
struct ValueDecoder: Decoder, SingleValueDecodingContainer {
    let value: Value
    let column: String
    let key: (any CodingKey)?
    var codingPath: [any CodingKey] { key.map { [$0] } ?? [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func decodeNil() -> Bool { value.isNull }

    func decode<T: Decodable>(_ type: T.Type) throws -> T {
        if let scalar = try scalar(type) { return scalar }
        do {
            return try T(from: self)
        } catch DecodingError.dataCorrupted(let context) where context.underlyingError is NeedsJSON
        {
            return try json(type)
        }
    }

    func singleValueContainer() -> any SingleValueDecodingContainer { self }

    func container<Key>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        throw needsJSON
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer { throw needsJSON }

    /// Returns nil if `type` decodes itself.
    func scalar<T>(_ type: T.Type) throws -> T? {
        // Comparing types is much faster than casting to a protocol, so common ones come first.
        if type == Int.self { return try required(value.int) as T }
        if type == String.self { return try required(value.string) as T }
        if type == Double.self { return try required(number) as T }
        if type == Double?.self { return nil }
        if type == Float.self { return try required(number.map(Float.init)) as T }
        if type == UInt.self { return try required(value.int64.flatMap(UInt.init(exactly:))) as T }
        if type == UInt64.self {
            return try required(value.int64.flatMap(UInt64.init(exactly:))) as T
        }
        // A vector may also be stored as JSON.
        if type == [Float].self || type == [Float]?.self, value.string != nil { return nil }
        if type == URL.self { return try required(value.string.flatMap(URL.init(string:))) as T }
        if type == Decimal.self { return try required(decimal) as T }
        guard let readable = type as? any ValueReadable.Type else { return nil }
        return try required(readable.init(quorumliteValue: value)) as T
    }

    private func required<Read, T>(_ read: Read?) throws -> T {
        if let read, let typed = read as? T { return typed }
        let context = context("this \(value.typeName) cannot be read as \(T.self)")
        if value.isNull { throw DecodingError.valueNotFound(T.self, context) }
        throw DecodingError.typeMismatch(T.self, context)
    }

    private func context(_ message: String, _ cause: (any Error)? = nil) -> DecodingError.Context {
        .init(
            codingPath: codingPath, debugDescription: "column \(column): \(message)",
            underlyingError: cause)
    }

    private var number: Double? { value.double ?? value.int64.map(Double.init) }

    private var decimal: Decimal? {
        // `Decimal(string:)` ignores anything after a number.
        Double(value.description) == nil ? nil : Decimal(string: value.description)
    }

    private func json<T: Decodable>(_ type: T.Type) throws -> T {
        let text: String = try required(value.string)
        do {
            return try JSONDecoder().decode(type, from: Data(text.utf8))
        } catch {
            throw DecodingError.dataCorrupted(
                context("this text is not the JSON of \(type)", error))
        }
    }

    private var needsJSON: DecodingError {
        .dataCorrupted(context("decode a JSON column into a property of its own type", NeedsJSON()))
    }
}

/// A type asked for a container, which only JSON text has.
private struct NeedsJSON: Error {}
