internal import QuorumliteFFI

/// Checks a data directory that no node has open, and changes nothing.
///
/// - Throws: `QuorumliteError` where the directory is in use, or is none; `CancellationError`.
public func check(_ directory: String) async throws -> CheckReport {
    CheckReport(try await detachable { try await checkDirectory(dir: directory) })
}

/// Makes the data directory the start of a new cluster, of which its node is the only member, with
/// all the data that it has. For a cluster that lost its majority for good, and for nothing else:
/// **what only the lost nodes had is lost**. No node may have the directory open; take the copy that
/// knows most (see `CheckReport`), and keep a copy of the directory. Afterwards open the node and let
/// empty directories join it. Members of the old cluster are refused. After a crash in the middle,
/// call this again.
///
/// - Throws: `QuorumliteError`; `CancellationError`, which does not mean that nothing was done.
public func recoverLostQuorum(_ directory: String) async throws -> Recovery {
    Recovery(try await detachable { try await QuorumliteFFI.recoverLostQuorum(dir: directory) })
}
