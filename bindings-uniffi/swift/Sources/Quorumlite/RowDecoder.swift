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
        try RowDecoder(row: self, positions: ColumnPositions()).decode(type)
    }
}

extension Rows {
    /// Decodes every row: see `Row.decode`.
    public func decode<T: Decodable>(_ type: T.Type = T.self) throws -> [T] {
        let positions = ColumnPositions()
        return try map { try RowDecoder(row: $0, positions: positions).decode(type) }
    }

    func firstRow<T: Decodable>(as type: T.Type) throws -> T? {
        guard let row = first else { return nil }
        return try row.decode(type) as T
    }
}

/// The column of each key, which is the same in all rows of a result.
private final class ColumnPositions {
    private var known: [String: Int?] = [:]

    func position(of key: String, in row: Row) -> Int? {
        if let position = known[key] { return position }
        let position =
            row.position(of: key)
            ?? row.columns.firstIndex { $0.lowercased().filter { $0 != "_" } == key.lowercased() }
        known[key] = .some(position)
        return position
    }
}

private struct RowDecoder: Decoder {
    let row: Row
    let positions: ColumnPositions
    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func decode<T: Decodable>(_ type: T.Type) throws -> T {
        if row.values.count == 1, let scalar = try onlyColumn().scalar(type) { return scalar }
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
        guard row.values.count == 1 else {
            let message = "a single value needs a row with one column, not \(row.values.count)"
            throw DecodingError.dataCorrupted(.init(codingPath: [], debugDescription: message))
        }
        return ValueDecoder(value: row[0], column: row.columns[0], key: nil)
    }
}

private struct Columns<Key: CodingKey>: KeyedDecodingContainerProtocol {
    let decoder: RowDecoder
    var codingPath: [any CodingKey] { [] }
    var allKeys: [Key] { decoder.row.columns.compactMap { Key(stringValue: $0) } }

    func contains(_ key: Key) -> Bool { position(key) != nil }

    func decodeNil(forKey key: Key) throws -> Bool { try column(key).decodeNil() }

    func decode<T: Decodable>(_ type: T.Type, forKey key: Key) throws -> T {
        try column(key).decode(type)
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

    private func position(_ key: Key) -> Int? {
        decoder.positions.position(of: key.stringValue, in: decoder.row)
    }

    private func column(_ key: Key) throws -> ValueDecoder {
        guard let position = position(key) else {
            let error = ColumnError.noSuchColumn(key.stringValue, columns: decoder.row.columns)
            throw DecodingError.keyNotFound(
                key, .init(codingPath: [], debugDescription: error.description))
        }
        return ValueDecoder(
            value: decoder.row[position], column: decoder.row.columns[position], key: key)
    }
}
