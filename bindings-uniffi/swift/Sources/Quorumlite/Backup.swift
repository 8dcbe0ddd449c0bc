import Foundation
internal import QuorumliteFFI

/// The format of a backup.
public enum BackupFormat: String, Sendable, Hashable, CaseIterable {
    /// An SQLite database file.
    case sqlite
    /// An SQL script, for the `sqlite3` shell or `Node.executeScriptFile`.
    case sql
}

/// The result of a backup or load.
public struct BackupSummary: Sendable, Hashable {
    /// The log index that the content corresponds to exactly.
    public let index: UInt64
    /// The file size in bytes.
    public let bytes: Int
    /// After a load: how the schema behaves differently here than with the defaults of SQLite.
    public let warnings: [String]
}

/// The progress of a backup.
public struct BackupProgress: Sendable, Hashable {
    /// `copy`, `vacuum`, `check`, `dump` or `compress`, in this order, as needed.
    public let stage: String
    /// The bytes processed in this stage.
    public let done: Int
    /// The bytes to process in this stage.
    public let total: Int
}

/// Runs `backup` to completion and closes it.
func runBackup(
    _ backup: NativeBackup,
    isolation: isolated (any Actor)? = #isolation,
    _ progress: (BackupProgress) -> Void,
    _ write: (Data) async throws -> Void
) async throws -> BackupSummary {
    defer { backup.end() }
    while true {
        switch try await detachable({ try await backup.nextStep() }) {
        case .progress(let stage, let done, let total):
            progress(.init(stage: stage, done: Int(clamping: done), total: Int(clamping: total)))
        case .chunk(let bytes): try await write(bytes)
        case .done(let summary): return BackupSummary(summary)
        }
    }
}

/// Copies the chunks from `read` into `upload`, loads it, and closes the upload.
func runUpload(
    _ upload: NativeUpload,
    isolation: isolated (any Actor)? = #isolation,
    _ read: () async throws -> Data?
) async throws -> BackupSummary {
    defer { upload.end() }
    while let chunk = try await read(), !chunk.isEmpty {
        try await detachable { try await upload.add(bytes: chunk) }
    }
    return BackupSummary(try await cancellable { try await upload.finish(cancellation: $0) })
}

extension BackupFormat {
    var native: QuorumliteFFI.BackupFormat {
        switch self {
        case .sqlite: .sqlite
        case .sql: .sql
        }
    }
}

extension BackupSummary {
    init(_ summary: QuorumliteFFI.BackupSummary) {
        self.init(
            index: summary.index, bytes: Int(clamping: summary.bytes), warnings: summary.warnings)
    }
}
