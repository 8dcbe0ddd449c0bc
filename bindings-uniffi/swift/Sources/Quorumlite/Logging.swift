internal import QuorumliteFFI

/// How much is logged; see `startLogging`.
public enum LogLevel: String, Sendable {
    case error, warning, info, debug, off
}

/// A log record.
public struct LogRecord: Sendable, Hashable {
    /// The severity.
    public let level: LogLevel
    /// The text of the record.
    public let message: String
    /// The module that logged it.
    public let target: String
    /// The node concerned, if known.
    public let nodeId: String?
    /// The index of the Raft entry being processed, if any.
    public let index: UInt64?
}

/// Sends log records at `level` and above to `callback`, on a dedicated thread. Call it before
/// opening nodes. A later call replaces both settings; the default is `.off`. Nodes never wait for
/// a slow callback: records are dropped, and their count is logged.
public func startLogging(
    _ level: LogLevel, _ callback: @escaping @Sendable (LogRecord) -> Void = { _ in }
) throws {
    let sink = Sink(callback: callback)
    try mapErrors { try QuorumliteFFI.startLogging(level: level.rawValue, sink: sink) }
}

private final class Sink: LogSink, Sendable {
    let callback: @Sendable (LogRecord) -> Void

    init(callback: @escaping @Sendable (LogRecord) -> Void) {
        self.callback = callback
    }

    func log(records: [QuorumliteFFI.LogRecord]) {
        for r in records {
            callback(
                LogRecord(
                    level: LogLevel(rawValue: r.level) ?? .info, message: r.message,
                    target: r.target, nodeId: r.nodeId, index: r.index))
        }
    }
}
