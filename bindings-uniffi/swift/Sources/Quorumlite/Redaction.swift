// Descriptions of the options that omit secrets, so that they cannot reach a log.

extension Config: CustomReflectable, CustomStringConvertible, CustomDebugStringConvertible {
    public var customMirror: Mirror {
        Mirror(
            self,
            children: [
                "directory": directory, "nodeId": nodeId as Any, "listen": listen as Any,
                "join": join, "peers": peers, "role": role,
                "secret": secret == nil ? "nil" : "(hidden)",
            ],
            displayStyle: .struct)
    }

    public var description: String {
        "Config(directory: \(directory), nodeId: \(nodeId ?? "nil"), listen: \(listen ?? "nil"))"
    }

    public var debugDescription: String { description }
}

extension Backups: CustomReflectable, CustomStringConvertible, CustomDebugStringConvertible {
    public var customMirror: Mirror { Mirror(self, children: [:], displayStyle: .struct) }
    public var description: String { "Backups(...)" }
    public var debugDescription: String { description }
}

extension Restore: CustomReflectable, CustomStringConvertible, CustomDebugStringConvertible {
    public var customMirror: Mirror { Mirror(self, children: [:], displayStyle: .struct) }
    public var description: String { "Restore(...)" }
    public var debugDescription: String { description }
}
