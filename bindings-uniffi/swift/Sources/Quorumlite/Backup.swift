import Foundation
internal import QuorumliteFFI

/// What a backup is.
public enum BackupFormat: String, Sendable, Hashable, CaseIterable {
    /// A database file that everything opens that knows SQLite.
    case sqlite
    /// A text of SQL statements, for the `sqlite3` shell and for `Node.executeScriptFile`.
    case sql
}

/// What a file has in it that was written or loaded.
public struct BackupSummary: Sendable, Hashable {
    /// The log index at which that is the content: all that was written up to there, and nothing later.
    public let index: UInt64
    /// Its size.
    public let bytes: Int
}

/// How far a backup is.
public struct BackupProgress: Sendable, Hashable {
    /// `copy`, `vacuum`, `check`, `dump` and `compress`, in this order, as far as they are wanted.
    public let stage: String
    /// Bytes of this stage that are done.
    public let done: Int
    /// Bytes that this stage reads.
    public let total: Int
}

/// Takes the steps of `backup`, which ends with this call.
func follow(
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

/// Hands all that `read` gives to `upload`, which ends with this call, and has it loaded.
func fill(
    _ upload: NativeUpload,
    isolation: isolated (any Actor)? = #isolation,
    _ read: () async throws -> Data?
) async throws -> BackupSummary {
    defer { upload.end() }
    while let chunk = try await read(), !chunk.isEmpty {
        try await detachable { try await upload.add(bytes: chunk) }
    }
    return BackupSummary(try await endable { try await upload.finish(cancellation: $0) })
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
        self.init(index: summary.index, bytes: Int(clamping: summary.bytes))
    }
}
