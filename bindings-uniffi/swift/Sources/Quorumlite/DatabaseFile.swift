internal import QuorumliteFFI

/// A database of a node, for libraries that use the system's SQLite, such as GRDB. Their commits
/// are replicated, and their reads see the commits of other nodes.
///
/// ```swift
/// let file = try DatabaseFile(node)
/// print("open", file.path, "and pass each connection to file.prepare")
/// ```
///
/// Close the connections before the node.
public struct DatabaseFile: Sendable {
    private let native: QuorumliteFFI.DatabaseFile
    // A node closes when its last reference is released.
    private let database: Database

    /// Adds Quorumlite's VFS to the system's SQLite, for the rest of the process. Files that belong
    /// to no node work as before.
    ///
    /// - Parameter consistency: How fresh reads are. The default is `acknowledged`, or `session` on
    ///   a dial-out replica.
    /// - Throws: `config` if the system has no SQLite 3.32 or later (iOS 14, macOS 11).
    public init(_ database: Database, consistency: Consistency = .automatic) throws {
        native = try mapErrors { try database.native.systemFile(consistency: consistency.native) }
        self.database = database
    }

    /// The path to open.
    public var path: String { native.path }

    /// Call this first on each new connection to `path`. It applies the consistency level and the
    /// node's timeout, and adds Quorumlite's SQL functions, such as `uuid7`.
    ///
    /// - Parameter connection: A `sqlite3*` of the system's SQLite. It must not belong to another
    ///   copy, such as SQLCipher.
    /// - Throws: `config` if the connection's writes would not be replicated.
    public func prepare(_ connection: OpaquePointer?) throws {
        let address = UInt64(UInt(bitPattern: connection))
        try mapErrors { try prepareSystemConnection(file: native, connection: address) }
    }
}
