import Foundation
internal import QuorumliteFFI

#if canImport(os)
    import os
#endif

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

/// Sends log records at `level` and above to `callback`, on a dedicated thread. A later call replaces
/// both settings. Nodes never wait for a slow callback: records are dropped, and their count is logged.
///
/// By default, warnings and errors go to the subsystem `io.quorumlite` of the unified log, or on
/// Linux to standard error.
public func startLogging(
    _ level: LogLevel, _ callback: (@Sendable (LogRecord) -> Void)? = nil
) throws {
    let sink = Sink(callback: callback ?? { logToPlatform($0) })
    try mapErrors { try QuorumliteFFI.startLogging(level: level.rawValue, sink: sink) }
}

/// Logs warnings and errors, unless the application has called `startLogging`.
func logByDefault() throws {
    let sink = Sink(callback: { logToPlatform($0) })
    try mapErrors { try QuorumliteFFI.startDefaultLogging(sink: sink) }
}

private func logToPlatform(_ record: LogRecord) {
    #if canImport(os)
        let types: [LogLevel: OSLogType] = [.error: .error, .warning: .default, .info: .info]
        let log = OSLog(subsystem: "io.quorumlite", category: record.nodeId ?? record.target)
        os_log("%{public}@", log: log, type: types[record.level] ?? .debug, record.message)
    #else
        let line = "quorumlite: \(record.level.rawValue): \(record.message)\n"
        try? FileHandle.standardError.write(contentsOf: Data(line.utf8))
    #endif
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
