import Foundation
internal import QuorumliteFFI

/// Where and how a cluster backs itself up: see `Config.backups`.
public struct Backups: Sendable, Hashable {
    /// `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix`, or the path of a folder.
    public var url: String
    /// Of the store, such as `endpoint`, `region`, `access_key_id` and `secret_access_key`. They go
    /// before what the environment says.
    public var options: [String: String]
    /// Everything is encrypted with this random text of at least 16 bytes. Without it nothing can be
    /// restored.
    public var key: String?
    /// From one full backup to the next; an hour by default.
    public var interval: TimeInterval?
    /// How often what was written meanwhile is sent after it; a second by default, 0 for never.
    public var continuous: TimeInterval?
    /// How many full backups stay, each with the log after it; 24 by default.
    public var keep: UInt32?
    /// Whether a full backup is left out where nothing was written since the last.
    public var onlyIfChanged: Bool
    /// Whether each full backup has a name of its own. Otherwise each takes the place of the one
    /// before, and no log is sent.
    public var timestamped: Bool
    /// Whether it is compressed (LZ4).
    public var compress: Bool

    public init(
        url: String,
        options: [String: String] = [:],
        key: String? = nil,
        interval: TimeInterval? = nil,
        continuous: TimeInterval? = nil,
        keep: UInt32? = nil,
        onlyIfChanged: Bool = true,
        timestamped: Bool = true,
        compress: Bool = true
    ) {
        self.url = url
        self.options = options
        self.key = key
        self.interval = interval
        self.continuous = continuous
        self.keep = keep
        self.onlyIfChanged = onlyIfChanged
        self.timestamped = timestamped
        self.compress = compress
    }

    var native: QuorumliteFFI.Backups {
        .init(
            url: url, options: options, key: key, interval: interval, continuous: continuous,
            keep: keep, onlyIfChanged: onlyIfChanged, timestamped: timestamped, compress: compress)
    }
}

/// What an empty directory begins with: see `Config.restore`.
public struct Restore: Sendable, Hashable {
    /// As `Backups.url`; or the path of one full backup out of a store, or of an SQLite file.
    public var url: String
    /// As `Backups.options`.
    public var options: [String: String]
    /// As `Backups.key`.
    public var key: String?
    /// The content at this index of the log, in place of the latest.
    public var toIndex: UInt64?
    /// The content at this time, in place of the latest.
    public var toTime: Date?
    /// The id of the cluster, where several have written there.
    public var cluster: String?
    /// Whether an empty database is begun where the store answers and has no backup at all, as at the
    /// very first start. Otherwise that is an error.
    public var orEmpty: Bool

    public init(
        url: String,
        options: [String: String] = [:],
        key: String? = nil,
        toIndex: UInt64? = nil,
        toTime: Date? = nil,
        cluster: String? = nil,
        orEmpty: Bool = false
    ) {
        self.url = url
        self.options = options
        self.key = key
        self.toIndex = toIndex
        self.toTime = toTime
        self.cluster = cluster
        self.orEmpty = orEmpty
    }

    var native: QuorumliteFFI.Restore {
        .init(
            url: url, options: options, key: key, toIndex: toIndex,
            toTime: toTime?.timeIntervalSince1970, cluster: cluster, orEmpty: orEmpty)
    }
}

// The key and the credentials must never reach a log.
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
