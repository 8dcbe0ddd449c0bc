import Foundation
internal import QuorumliteFFI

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
        case .progress(let now): progress(BackupProgress(now))
        case .chunk(let bytes): try await write(bytes)
        case .done(let summary): return BackupSummary(summary)
        }
    }
}

/// Copies the chunks from `read` into `upload`, loads it, and closes the upload.
func runUpload(
    _ upload: NativeUpload,
    key: String?,
    isolation: isolated (any Actor)? = #isolation,
    _ read: () async throws -> Data?
) async throws -> BackupSummary {
    defer { upload.end() }
    while let chunk = try await read(), !chunk.isEmpty {
        try await detachable { try await upload.add(bytes: chunk) }
    }
    return BackupSummary(
        try await cancellable { try await upload.finish(key: key, cancellation: $0) })
}
