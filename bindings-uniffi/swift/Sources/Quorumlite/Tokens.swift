import Foundation
internal import QuorumliteFFI

extension Node {
    /// Returns a `Config.token`, with which one device replicates some databases. The cluster
    /// keeps only its hash, so it cannot be shown again. See docs/devices.md.
    ///
    /// - Parameters:
    ///   - name: The device's name: 1 to 64 characters from `a-z A-Z 0-9 . _ -`. If it exists, its
    ///     token is replaced and the device keeps its outbox.
    ///   - rights: `write` also lets the device change rows in any table.
    ///   - expires: The lifetime from now, in seconds. By default there is no limit.
    ///   - databases: Names, or patterns in which `*` stands for any text. The device learns nothing
    ///     about others. The default is this handle's database.
    /// - Throws: `config` if an argument is invalid, or the node has no secret or certificates.
    public func issueToken(
        _ name: String, rights: Rights = .read, expires: TimeInterval? = nil,
        databases: [String]? = nil
    ) async throws -> String {
        try await detachable { [native] in
            try await native.issueToken(
                name: name, rights: rights.native, expires: expires, databases: databases)
        }
    }

    /// Revokes a token and disconnects its device.
    ///
    /// - Throws: `config` if there is no such token (`CONFIG_INVALID`).
    public func revokeToken(_ name: String) async throws {
        try await detachable { [native] in try await native.revokeToken(name: name) }
    }

    /// Lists the device tokens by name, including expired ones.
    ///
    /// - Throws: `unavailable` if the node's consistency level cannot be met.
    public func tokens() async throws -> [TokenInfo] {
        let list = try await detachable { [native] in try await native.tokens() }
        return list.map { TokenInfo($0) }
    }
}
