import Foundation
internal import QuorumliteFFI

/// An error from a node. The case indicates how to handle it; all cases carry the same details.
public enum QuorumliteError: Error, Sendable, Hashable {
    /// The statement is invalid or failed at run time: fix the statement.
    case sql(Details)
    /// A constraint refused the write: nothing was written.
    case constraint(Details)
    /// A concurrent write conflicted: retry the transaction.
    case conflict(Details)
    /// An earlier attempt with the same idempotency key has committed: treat the call as done.
    case alreadyCommitted(Details)
    /// There is no leader or no quorum now, or this node has stopped: retry later.
    case unavailable(Details)
    /// The deadline passed. `maybeApplied` says whether the write may still be applied.
    case timeout(Details)
    /// A limit was reached: back off, or send less at once.
    case busy(Details)
    /// An option or parameter is invalid, or the API was misused.
    case config(Details)
    /// Data on disk is damaged: restore this node from the others.
    case corruption(Details)
    /// The node was closed.
    case closed(Details)
    /// The statement is not allowed here, or the peer is not authorized.
    case forbidden(Details)
    /// A bug in Quorumlite.
    case `internal`(Details)

    /// The details common to all error kinds.
    public struct Details: Sendable, Hashable {
        /// A stable code from docs/reference/errors.md, such as `SQLITE_CONSTRAINT_UNIQUE`.
        public let code: String
        /// What happened and how to fix it. The wording may change.
        public let message: String
        /// Whether the same call can safely be repeated, and may then succeed.
        public let retryable: Bool
        /// Whether the failed write, or a part of it, was or may still be applied.
        public let maybeApplied: Bool
        /// The leader's node ID, if known.
        public let leader: String?
        /// SQLite's extended result code, for SQLite errors.
        public let sqliteCode: Int32?
    }
}

extension QuorumliteError {
    /// The error's details.
    public var details: Details { parts.1 }
    /// The name of the kind, the same in every language: `Sql`, `Constraint`, ...
    public var kind: String { parts.0 }
    /// A stable code from docs/reference/errors.md, such as `SQLITE_CONSTRAINT_UNIQUE`.
    public var code: String { details.code }
    /// What happened and how to fix it. The wording may change.
    public var message: String { details.message }
    /// Whether the same call can safely be repeated, and may then succeed.
    public var retryable: Bool { details.retryable }
    /// Whether the failed write, or a part of it, was or may still be applied.
    public var maybeApplied: Bool { details.maybeApplied }
    /// The leader's node ID, if known.
    public var leader: String? { details.leader }
    /// SQLite's extended result code, for SQLite errors.
    public var sqliteCode: Int32? { details.sqliteCode }

    private var parts: (String, Details) {
        switch self {
        case .sql(let d): ("Sql", d)
        case .constraint(let d): ("Constraint", d)
        case .conflict(let d): ("Conflict", d)
        case .alreadyCommitted(let d): ("AlreadyCommitted", d)
        case .unavailable(let d): ("Unavailable", d)
        case .timeout(let d): ("Timeout", d)
        case .busy(let d): ("Busy", d)
        case .config(let d): ("Config", d)
        case .corruption(let d): ("Corruption", d)
        case .closed(let d): ("Closed", d)
        case .forbidden(let d): ("Forbidden", d)
        case .internal(let d): ("Internal", d)
        }
    }
}

extension QuorumliteError: LocalizedError, CustomStringConvertible {
    public var errorDescription: String? { message }
    public var description: String { "\(kind) \(code): \(message)" }
}

extension QuorumliteError {
    init(_ error: NativeError) {
        self =
            switch error {
            case .Sql(let info): .sql(Details(info))
            case .Constraint(let info): .constraint(Details(info))
            case .Conflict(let info): .conflict(Details(info))
            case .AlreadyCommitted(let info): .alreadyCommitted(Details(info))
            case .Unavailable(let info): .unavailable(Details(info))
            case .Timeout(let info): .timeout(Details(info))
            case .Busy(let info): .busy(Details(info))
            case .Config(let info): .config(Details(info))
            case .Corruption(let info): .corruption(Details(info))
            case .Closed(let info): .closed(Details(info))
            case .Forbidden(let info): .forbidden(Details(info))
            case .Internal(let info): .internal(Details(info))
            }
    }

    /// Converts any error from the generated code, including UniFFI's internal errors.
    init(any error: any Error) {
        if let native = error as? NativeError {
            self.init(native)
        } else {
            self = .internal(
                Details(
                    code: "INTERNAL_BINDING",
                    message: "a bug in the Swift package: \(error)",
                    retryable: false, maybeApplied: true, leader: nil, sqliteCode: nil))
        }
    }
}

extension QuorumliteError.Details {
    init(_ info: ErrorInfo) {
        self.init(
            code: info.code, message: info.message, retryable: info.retryable,
            maybeApplied: info.maybeApplied, leader: info.leader, sqliteCode: info.sqliteCode)
    }
}
