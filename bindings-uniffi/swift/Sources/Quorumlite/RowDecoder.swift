import Foundation

extension Row {
    /// Decodes this row into a type whose properties are its columns. The property `createdAt`
    /// also matches the column `created_at`, and other columns are ignored. A row with one column
    /// also decodes into a single value, such as an `Int`.
    ///
    /// | property | column |
    /// |---|---|
    /// | a `ValueReadable` type, or an enum with such a raw value | as in `get` |
    /// | `Double`, `Float` | REAL or INTEGER |
    /// | `Date` | seconds since 1970, or ISO 8601 text, in UTC unless it has an offset |
    /// | `UUID` | text, or a BLOB of 16 bytes |
    /// | `[Float]` | a BLOB of little-endian 32-bit floats, or JSON text |
    /// | `URL`, `Decimal` | text; a `Decimal` may also be a number |
    /// | another array, a dictionary or a nested type | JSON text |
    ///
    /// - Throws: `DecodingError`, which names the column and has the property in its coding path.
    public func decode<T: Decodable>(_ type: T.Type = T.self) throws -> T {
        try RowDecoder(values: values, positions: ColumnPositions(columns)).decode(type)
    }
}

extension Rows {
    /// Decodes every row: see `Row.decode`.
    public func decode<T: Decodable>(_ type: T.Type = T.self) throws -> [T] {
        let positions = ColumnPositions(columns)
        return try values.map { try RowDecoder(values: $0, positions: positions).decode(type) }
    }

    func firstRow<T: Decodable>(as type: T.Type) throws -> T? {
        guard let row = first else { return nil }
        return try row.decode(type) as T
    }
}

/// The column of each key, which is the same in all rows of a result.
private final class ColumnPositions {
    let columns: [String]
    // Each row asks for the same keys in the same order, so the search starts at the latest one.
    // That is several times faster than hashing.
    private var known: [(key: String, position: Int?)] = []
    private var latest = 0

    init(_ columns: [String]) { self.columns = columns }

    func position(of key: String) -> Int? {
        let known = known
        var index = latest
        for _ in known.indices {
            if known[index].key == key {
                latest = index
                return known[index].position
            }
            index = index + 1 == known.count ? 0 : index + 1
        }
        let position =
            Row(columns: columns, values: []).position(of: key)
            ?? columns.firstIndex { $0.lowercased().filter { $0 != "_" } == key.lowercased() }
        self.known.append((key, position))
        return position
    }
}

/// Small enough for `any Decoder` to hold it without an allocation.
private struct RowDecoder: Decoder {
    let values: [Value]
    let positions: ColumnPositions
    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func decode<T: Decodable>(_ type: T.Type) throws -> T {
        if values.count == 1, let scalar = try onlyColumn().scalar(type) { return scalar }
        return try T(from: self)
    }

    func container<Key>(keyedBy type: Key.Type) -> KeyedDecodingContainer<Key> {
        KeyedDecodingContainer(Columns(decoder: self))
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        try onlyColumn().unkeyedContainer()
    }

    func singleValueContainer() throws -> any SingleValueDecodingContainer { try onlyColumn() }

    private func onlyColumn() throws -> ValueDecoder {
        guard values.count == 1 else {
            let message = "a single value needs a row with one column, not \(values.count)"
            throw DecodingError.dataCorrupted(.init(codingPath: [], debugDescription: message))
        }
        return ValueDecoder(value: values[0], column: positions.columns[0], key: nil)
    }
}

private struct Columns<Key: CodingKey>: KeyedDecodingContainerProtocol {
    let decoder: RowDecoder
    var codingPath: [any CodingKey] { [] }
    var allKeys: [Key] { decoder.positions.columns.compactMap { Key(stringValue: $0) } }

    func contains(_ key: Key) -> Bool { position(key) != nil }

    func decodeNil(forKey key: Key) throws -> Bool { try (value(key) ?? column(key).value).isNull }

    func decode<T: Decodable>(_ type: T.Type, forKey key: Key) throws -> T {
        try column(key).decode(type)
    }

    // Shortcuts for the common types, which need no casts. The long way reports their errors.

    func decode(_ type: Int.Type, forKey key: Key) throws -> Int {
        try value(key)?.int ?? column(key).decode(type)
    }

    func decode(_ type: Int64.Type, forKey key: Key) throws -> Int64 {
        try value(key)?.int64 ?? column(key).decode(type)
    }

    func decode(_ type: Double.Type, forKey key: Key) throws -> Double {
        try value(key)?.double ?? column(key).decode(type)
    }

    func decode(_ type: String.Type, forKey key: Key) throws -> String {
        try value(key)?.string ?? column(key).decode(type)
    }

    func decode(_ type: Bool.Type, forKey key: Key) throws -> Bool {
        try value(key).flatMap(Bool.init(quorumliteValue:)) ?? column(key).decode(type)
    }

    func nestedContainer<Nested>(keyedBy type: Nested.Type, forKey key: Key) throws
        -> KeyedDecodingContainer<Nested>
    {
        try column(key).container(keyedBy: type)
    }

    func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
        try column(key).unkeyedContainer()
    }

    func superDecoder() -> any Decoder { decoder }

    func superDecoder(forKey key: Key) throws -> any Decoder { try column(key) }

    private func position(_ key: Key) -> Int? { decoder.positions.position(of: key.stringValue) }

    private func value(_ key: Key) -> Value? { position(key).map { decoder.values[$0] } }

    private func column(_ key: Key) throws -> ValueDecoder {
        let columns = decoder.positions.columns
        guard let position = position(key) else {
            let error = ColumnError.noSuchColumn(key.stringValue, columns: columns)
            throw DecodingError.keyNotFound(
                key, .init(codingPath: [], debugDescription: error.description))
        }
        return ValueDecoder(value: decoder.values[position], column: columns[position], key: key)
    }
}
