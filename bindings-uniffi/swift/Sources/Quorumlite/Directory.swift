internal import QuorumliteFFI

/// Checks a closed data directory without changing it.
///
/// - Throws: `config` if the directory is in use (`CONFIG_IN_USE`) or holds no node.
public func check(_ directory: String) async throws -> CheckReport {
    CheckReport(try await detachable { try await checkDirectory(dir: directory) })
}

/// Turns a closed data directory into a new single-member cluster. Use it only if the majority is
/// permanently lost: **writes that only the lost nodes had are lost**. Choose the most up-to-date
/// directory (see `CheckReport`) and copy it first. Then open the node and join empty directories
/// to it; old members are rejected. After a crash, call this again.
///
/// - Throws: `QuorumliteError`, or `CancellationError`, after which recovery may still complete.
public func recoverLostQuorum(_ directory: String) async throws -> Recovery {
    Recovery(try await detachable { try await QuorumliteFFI.recoverLostQuorum(dir: directory) })
}
