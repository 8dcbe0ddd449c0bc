//! The arguments of `quorumlite run`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use super::probe::Probe;
use crate::duration::seconds;

#[derive(Debug, clap::Args)]
pub struct RunArgs {
    /// An SQLite file of the application, a folder, or a pattern such as 'users/*.db'. It need not
    /// exist. May be repeated, and follows those in QUORUMLITE_DATABASES. The node's data directory
    /// is beside or in the first.
    #[arg(long, value_name = "PATH")]
    pub database: Vec<PathBuf>,
    /// A folder whose other files are replicated too, such as uploads, keys and settings. It may
    /// contain the databases, and need not exist. May be repeated. It needs Linux, and one active
    /// instance.
    #[arg(long, value_name = "FOLDER")]
    pub files: Vec<PathBuf>,
    /// Leave something out of --files: a name at any depth, such as '*.log', or a path with a slash,
    /// such as data/cache. It may also be the target of a link. May be repeated.
    #[arg(long, value_name = "PATTERN", requires = "files")]
    pub exclude: Vec<String>,
    /// The size of the largest file that --files replicates. A larger one makes commits fail.
    #[arg(long, value_name = "BYTES", default_value_t = 2 << 30, value_parser = crate::size::bytes, requires = "files")]
    pub max_file_bytes: u64,
    /// On how many machines of a cluster the command runs. It is started again whenever it ends.
    /// The default is `one`.
    #[arg(long, value_name = "COUNT")]
    pub instances: Option<Instances>,
    /// Run the command here and now, never again, and return its exit status. This is the default
    /// without a cluster, and beside a `run` that supervises the same database.
    #[arg(long, conflicts_with_all = ["instances", "on_active", "on_standby"])]
    pub once: bool,
    /// Run the command once if the active instance is on this machine, and otherwise succeed without
    /// any output. Use it for a cron job that all machines have. The command is ended, and cannot
    /// commit, once that instance has ended.
    #[arg(long, conflicts_with_all = ["instances", "on_active", "on_standby", "probe"])]
    pub if_active: bool,
    /// Replicate a file that is copied over a database while the command runs, if it passes a
    /// check. Use it if the application restores its own backups in that way. Without it, such a
    /// file is set aside.
    #[arg(long)]
    pub adopt_replaced: bool,
    /// A shell command that must succeed before the command starts, such as a migration. It runs on
    /// one machine at a time.
    #[arg(long, value_name = "COMMAND")]
    pub before: Option<String>,
    /// A shell command that runs when this machine becomes active, before the command starts. It
    /// can claim a floating address. If it fails, another machine takes over.
    #[arg(long, value_name = "COMMAND")]
    pub on_active: Option<String>,
    /// A shell command that runs when this machine starts as a standby or stops being active.
    #[arg(long, value_name = "COMMAND")]
    pub on_standby: Option<String>,
    /// The address at which to answer `GET /active` for load balancers, with 200 while the command
    /// runs here and can write, and otherwise 503. It also serves `/metrics`. Neither needs
    /// credentials.
    #[cfg(feature = "http")]
    #[arg(long, value_name = "HOST:PORT")]
    pub health: Option<String>,
    /// What shows that the application answers: an http URL with a status below 500, a port or
    /// HOST:PORT that accepts connections, or a shell command that succeeds. It is tried every
    /// second, and `/active` follows it. A slow start is no failure.
    #[arg(long, value_name = "PROBE")]
    pub probe: Option<Probe>,
    /// For how long the probe may fail before the application is ended, and started again here or on
    /// another machine.
    #[arg(long, value_name = "SECONDS", default_value = "30", value_parser = probe_timeout, requires = "probe")]
    pub probe_timeout: Duration,
    /// The program and its arguments.
    #[arg(required = true, trailing_var_arg = true)]
    pub command: Vec<OsString>,
}

fn probe_timeout(text: &str) -> Result<Duration, String> {
    let timeout = seconds(text)?;
    let is_usable = (1..=86_400).contains(&timeout.as_secs());
    is_usable.then_some(timeout).ok_or_else(|| "expected 1 to 86400 seconds".to_owned())
}

/// Where a supervised command runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Instances {
    /// On one machine at a time. The others are standbys.
    One,
    /// On every machine. The application must support that.
    All,
}
