import Foundation
internal import QuorumliteFFI

/// The rows of a query or RETURNING clause: a collection of `Row`.
public struct Rows: Sendable, Hashable {
    /// The names of the columns, in order; a name may occur twice.
    public let columns: [String]
    /// The values of each row, in column order.
    public let values: [[Value]]
    /// Each column's type from CREATE TABLE; `nil` for expressions or if unknown.
    public internal(set) var declaredTypes: [String?] = []

    /// Ignores declared types, which the result of a deduplicated write lacks.
    public static func == (a: Rows, b: Rows) -> Bool {
        a.columns == b.columns && a.values == b.values
    }

    public func hash(into hasher: inout Hasher) {
        hasher.combine(columns)
        hasher.combine(values)
    }
}

extension Rows: RandomAccessCollection {
    @inlinable public var startIndex: Int { 0 }
    @inlinable public var endIndex: Int { values.count }

    /// Traps if the index is out of range, like an array.
    @inlinable
    public subscript(position: Int) -> Row { Row(columns: columns, values: values[position]) }
}

extension Rows {
    /// The first column of the first row; nil if there is no row, or the value is NULL.
    func firstValue<T: ValueReadable>(as type: T.Type) throws -> T? {
        guard let row = first, row.values.first?.isNull == false else { return nil }
        return try row.get(0, as: type) as T
    }
}

/// One row: `row[0]` by position, `row["name"]` by name, or `try row.get("name")` as a Swift type.
/// A name without an exact match selects the first match that ignores ASCII case, as in SQLite.
public struct Row: Sendable, Hashable {
    /// The names of the columns, in order.
    public let columns: [String]
    /// The values, in the order of the columns.
    public let values: [Value]

    @usableFromInline
    init(columns: [String], values: [Value]) {
        self.columns = columns
        self.values = values
    }

    /// Traps if the index is out of range, like an array.
    @inlinable public subscript(column: Int) -> Value { values[column] }

    /// The value of the first column of that name; nil if there is none. A NULL is `Value.null`.
    public subscript(column: String) -> Value? { position(of: column).map { values[$0] } }

    /// The value of the first column of that name, as a Swift type:
    /// `let id: Int = try row.get("id")`, or `try row.get("name", as: String?.self)` to allow NULL.
    ///
    /// - Throws: `ColumnError`.
    @inlinable
    public func get<T: ValueReadable>(_ column: String, as type: T.Type = T.self) throws -> T {
        guard let position = position(of: column) else {
            throw ColumnError.noSuchColumn(column, columns: columns)
        }
        return try read(position)
    }

    /// The value at a zero-based column index, as a Swift type.
    ///
    /// - Throws: `ColumnError`.
    @inlinable
    public func get<T: ValueReadable>(_ column: Int, as type: T.Type = T.self) throws -> T {
        guard values.indices.contains(column) else {
            throw ColumnError.noSuchColumn(String(column), columns: columns)
        }
        return try read(column)
    }

    // Compares bytes, because `==` treats canonically equivalent names as equal.
    @usableFromInline
    func position(of column: String) -> Int? {
        columns.firstIndex { $0.hasBytes(of: column) }
            ?? columns.firstIndex {
                $0.utf8.elementsEqual(column.utf8) { lowercased($0) == lowercased($1) }
            }
    }

    /// Lowercases ASCII letters only.
    private func lowercased(_ byte: UInt8) -> UInt8 {
        (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(byte) ? byte | 0x20 : byte
    }

    @inlinable
    func read<T: ValueReadable>(_ position: Int) throws -> T {
        let value = values[position]
        guard let read = T(quorumliteValue: value) else {
            throw ColumnError.notOfType(
                columns[position], type: String(describing: T.self), found: value.typeName)
        }
        return read
    }
}

extension String {
    fileprivate func hasBytes(of other: String) -> Bool {
        guard utf8.count == other.utf8.count else { return false }
        var (text, other) = (self, other)
        return text.withUTF8 { bytes in other.withUTF8 { $0.elementsEqual(bytes) } }
    }
}

/// An error from `Row.get`.
public enum ColumnError: Error, Sendable, Hashable {
    /// The row has no column with this name or index.
    case noSuchColumn(String, columns: [String])
    /// The value has another type (`found` as SQLite names it), or does not fit.
    case notOfType(String, type: String, found: String)
}

extension ColumnError: LocalizedError, CustomStringConvertible {
    public var errorDescription: String? { description }

    public var description: String {
        switch self {
        case .noSuchColumn(let name, let columns):
            "there is no column \(name); the columns are \(columns.joined(separator: ", "))"
        case .notOfType(let name, let type, let found):
            "column \(name): this \(found) cannot be read as \(type)"
        }
    }
}

/// The result of a write.
public struct ExecuteResult: Sendable, Hashable {
    /// Rows that the statement itself inserted, updated or deleted.
    public let rowsAffected: Int
    /// The rowid of the last row that the statement inserted, or 0.
    public let lastInsertRowid: Int64
    /// The log index at which the write was applied.
    public let index: UInt64
    /// The rows of a RETURNING clause.
    public let rows: Rows
    /// The ID of the write in the outbox, unless it is `confirmed`.
    public let outboxId: UInt64?

    /// Whether the cluster has applied the write. It has not yet if the option `offlineWrites` has
    /// put it into the outbox, and the other properties are then those of this device.
    public var confirmed: Bool { outboxId == nil }
}

extension ExecuteResult {
    init(_ result: QuorumliteFFI.ExecuteResult) {
        self.init(
            rowsAffected: Int(clamping: result.rowsAffected),
            lastInsertRowid: result.lastInsertRowid,
            index: result.index,
            rows: Rows(result.rows),
            outboxId: result.outboxId
        )
    }
}
