//! [`Problem`]: one entry of a status's `problems`.
//!
//! A new problem needs a [`ProblemCode`] and a line in the cluster's `health/problems.rs`.
//! `quorumlite health`, the metrics, the log of the tool, the console and the reference follow.

/// Something that needs an operator's attention.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// A stable code, such as `LOW_SPACE`. Later releases may add codes.
    ///
    /// It is text, because the process that runs the node may know more than [`ProblemCode`] does.
    pub code: String,
    /// `critical` fails `quorumlite health`, and so does `error` unless `--ready` is given.
    /// `warning` and `note` do not.
    pub severity: ProblemSeverity,
    /// What is wrong, and what to do. The wording may change.
    pub message: String,
}

serialize_fields!(Problem: code, severity, message);

impl Problem {
    #[doc(hidden)]
    pub fn new(code: ProblemCode, severity: ProblemSeverity, message: String) -> Problem {
        Problem { code: code.as_str().to_owned(), severity, message }
    }

    /// Whether the problem has this code.
    pub fn is(&self, code: ProblemCode) -> bool {
        self.code == code.as_str()
    }
}

/// How serious a [`Problem`] is. A greater value is worse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum ProblemSeverity {
    /// Information about something that has happened.
    Note,
    /// The node works, but needs attention.
    Warning,
    /// The node can take requests, but it has a fault that needs an operator.
    Error,
    /// The node should get no requests.
    Critical,
}

enum_names!(ProblemSeverity {
    Note = "note",
    Warning = "warning",
    Error = "error",
    Critical = "critical",
});

/// The codes of problems, in the order in which the status lists them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ProblemCode {
    /// Warning: the certificate in `cert` or `http_cert` expires within four weeks. Error: it has
    /// expired.
    CertificateExpiry,
    /// Critical: writes, and reads that need the leader, fail on this node. The message is that of
    /// `not_serving`.
    NotServing,
    /// Critical: a database cannot be used on this node until you act.
    DatabaseUnusable,
    /// Error: a feed has discarded its changes and stopped recording.
    FeedLost,
    /// Warning: automatic backups are failing, or the leader makes none. Error: they cannot be
    /// complete until you change an option. The message begins with an error code, which is then
    /// `CONFIG_BACKUPS`.
    BackupsFailing,
    /// Warning: one of this node's databases or its system database is damaged, and not yet
    /// repaired.
    Damaged,
    /// Warning: one of the application's databases is damaged, has no place on this machine, or
    /// was set aside.
    DatabaseAttention,
    /// Warning: a file of `quorumlite run --files` is not replicated, delays commits, or was set
    /// aside.
    FilesAttention,
    /// Warning: this node's last commit has failed.
    CommitFailed,
    /// Warning: the cluster tolerates no failure of a voter. A standalone node never reports it.
    NoFailover,
    /// Warning: a member's clock is more than 10 seconds away from the others, or has set the time
    /// of commands so far ahead. See `Node::reset_clock`.
    ClockSkew,
    /// Warning: the disk or the size quota is nearly or completely used, here or on the members
    /// that the message names.
    LowSpace,
    /// Warning: a read transaction keeps a WAL above 32 MiB. On Linux, the message names the
    /// process.
    WalHeld,
    /// Warning: the voters differ in an option that takes effect on the leader, such as `backups`,
    /// `credentials` or `max_database_bytes`.
    OptionsDiffer,
    /// Warning: a feed has used half of its size limit.
    FeedFilling,
    /// Note: why this node last rejected a connection, such as a wrong secret, another cluster or
    /// missing TLS. It stays until the node closes.
    PeerRefused,
}

macro_rules! codes {
    ($($variant:ident = $name:literal,)+) => {
        enum_names!(ProblemCode { $($variant = $name),+ });

        impl ProblemCode {
            /// Every code of this release.
            pub const ALL: &[ProblemCode] = &[$(ProblemCode::$variant),+];
        }
    };
}

codes! {
    CertificateExpiry = "CERTIFICATE_EXPIRY",
    NotServing = "NOT_SERVING",
    DatabaseUnusable = "DATABASE_UNUSABLE",
    FeedLost = "FEED_LOST",
    BackupsFailing = "BACKUPS_FAILING",
    Damaged = "DAMAGED",
    DatabaseAttention = "DATABASE_ATTENTION",
    FilesAttention = "FILES_ATTENTION",
    CommitFailed = "COMMIT_FAILED",
    NoFailover = "NO_FAILOVER",
    ClockSkew = "CLOCK_SKEW",
    LowSpace = "LOW_SPACE",
    WalHeld = "WAL_HELD",
    OptionsDiffer = "OPTIONS_DIFFER",
    FeedFilling = "FEED_FILLING",
    PeerRefused = "PEER_REFUSED",
}
