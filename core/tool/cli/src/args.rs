//! The arguments of the commands that work on a data directory.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};
use quorumlite::BackupFormat;

use crate::database::DatabaseArg;
use crate::duration::seconds;
use crate::mode::Mode;
use crate::node_options::NodeOptions;

#[derive(Debug, Args)]
pub struct NodeArgs {
    /// The data directory.
    pub dir: PathBuf,
    #[command(flatten)]
    pub node: NodeOptions,
}

#[derive(Debug, Args)]
pub struct ServeArgs {
    /// The data directory.
    pub dir: PathBuf,
    #[command(flatten)]
    pub node: NodeOptions,
    #[command(flatten)]
    pub discovery: crate::discovery::DiscoveryArgs,
    #[command(flatten)]
    pub schedule: crate::maintenance::Schedule,
}

#[derive(Debug, Args)]
pub struct MemberArgs {
    /// The data directory of any member.
    pub dir: PathBuf,
    /// The member's ID, as shown by `quorumlite members`.
    pub member: String,
    #[command(flatten)]
    pub node: NodeOptions,
}

#[derive(Debug, Args)]
pub struct BenchArgs {
    /// The data directory.
    pub dir: PathBuf,
    /// The number of concurrent clients.
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u32).range(1..=64))]
    pub clients: u32,
    /// The duration of the read phase and of the write phase.
    #[arg(long, default_value = "3", value_parser = seconds)]
    pub seconds: Duration,
    /// The size of each write.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(..=1 << 20))]
    pub bytes: u32,
    /// The query to run. It must be read-only.
    #[arg(long, value_name = "SQL", default_value = "SELECT count(*) FROM sqlite_schema")]
    pub query: String,
    #[command(flatten)]
    pub database: DatabaseArg,
    #[command(flatten)]
    pub node: NodeOptions,
}

#[derive(Debug, Args)]
pub struct ShellArgs {
    /// The data directory. Omit it or use `:memory:` for a temporary database.
    #[arg(default_value = ":memory:")]
    pub dir: PathBuf,
    /// Statements and dot-commands to run instead of reading standard input.
    pub commands: Vec<String>,
    #[command(flatten)]
    pub database: DatabaseArg,
    /// The output format: see `.help mode` in the shell.
    #[arg(long)]
    pub mode: Option<Mode>,
    /// Show column names.
    #[arg(long)]
    pub header: bool,
    /// Hide column names.
    #[arg(long, overrides_with = "header")]
    pub noheader: bool,
    /// The column separator.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub separator: Option<String>,
    /// The row separator.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub newline: Option<String>,
    /// The text to show for NULL.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub nullvalue: Option<String>,
    /// Run the commands in this file first.
    #[arg(long, value_name = "FILE")]
    pub init: Option<String>,
    /// Run this statement or dot-command first.
    #[arg(long, value_name = "COMMAND")]
    pub cmd: Vec<String>,
    /// Show each command before it runs.
    #[arg(long)]
    pub echo: bool,
    /// Disable the prompt and line editing.
    #[arg(long)]
    pub batch: bool,
    /// Stop at the first error.
    #[arg(long)]
    pub bail: bool,
    #[command(flatten)]
    pub node: NodeOptions,
}

#[derive(Debug, Args)]
pub struct BackupArgs {
    /// The data directory.
    pub dir: PathBuf,
    /// The file to write; `-` for standard output.
    pub file: PathBuf,
    /// Atomically replace the file if it exists.
    #[arg(long)]
    pub overwrite: bool,
    /// Leave free pages out.
    #[arg(long)]
    pub vacuum: bool,
    /// `sqlite` for a database file, `sql` for a SQL script.
    #[arg(long, default_value = "sqlite")]
    pub format: BackupFormat,
    /// Compress with gzip. `load` accepts compressed files.
    #[arg(long)]
    pub compress: bool,
    /// Encrypt with the key in QUORUMLITE_BACKUP_KEY, where `load` and `restore` find it too.
    /// --backup-key-file implies this.
    #[arg(long)]
    pub encrypt: bool,
    /// Wait until the node has applied this log index.
    #[arg(long, value_name = "INDEX", default_value_t = 0, hide_default_value = true)]
    pub after: u64,
    /// Report progress on standard error.
    #[arg(long)]
    pub progress: bool,
    #[command(flatten)]
    pub database: DatabaseArg,
    #[command(flatten)]
    pub node: NodeOptions,
}

#[derive(Debug, Args)]
pub struct LoadArgs {
    /// The data directory. Without --replace, it is created if it is missing.
    pub dir: PathBuf,
    /// The SQLite file or SQL script, optionally gzipped or encrypted; `-` for standard input.
    pub file: PathBuf,
    /// Replace the existing content with the SQLite file or dump.
    #[arg(long)]
    pub replace: bool,
    #[command(flatten)]
    pub database: DatabaseArg,
    #[command(flatten)]
    pub node: NodeOptions,
}
