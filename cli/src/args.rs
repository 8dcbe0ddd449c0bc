//! [`Cli`]: what can be said on the command line.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use crate::node_options::NodeOptions;
use crate::shell::format::Mode;

/// SQLite inside the application, with a quorum of copies: a shell for its databases, backups, checks, and nodes
/// without an application.
#[derive(Debug, Parser)]
#[command(name = "quorumlite", version, after_help = EXIT_STATUS)]
pub struct Cli {
    /// Answer in JSON, errors on standard error too.
    #[arg(long, global = true)]
    pub json: bool,
    #[command(subcommand)]
    pub command: Command,
}

const EXIT_STATUS: &str = "\
Exit status: 0 done; 1 a statement failed; 2 an argument, an option or the directory is wrong; 3 not now, try again \
later; 4 data is damaged; 130 interrupted; 141 nobody reads the output any more.";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run SQL, typed, piped or given as an argument.
    #[command(after_help = "\
Examples:
  quorumlite shell data/app
  quorumlite shell data/app 'SELECT count(*) FROM person'
  quorumlite shell --mode csv data/app < report.sql > report.csv")]
    Shell(ShellArgs),
    /// Run a node without an application, until SIGINT or SIGTERM.
    #[command(after_help = "\
Example, a third copy that votes:
  quorumlite serve data/n3 --listen 10.0.0.3:7001 --join 10.0.0.1:7001 --secret-file secret")]
    Serve(NodeArgs),
    /// Write the database into a plain SQLite file.
    #[command(after_help = "Example:\n  quorumlite backup data/app backup.db")]
    Backup(BackupArgs),
    /// Print the database as SQL statements.
    #[command(after_help = "Example:\n  quorumlite dump data/app | sqlite3 copy.db")]
    Dump(NodeArgs),
    /// Load an SQLite file, or run a script such as a dump.
    ///
    /// A file takes the place of the whole content. A script adds to it: all or nothing, unless it has transactions of its
    /// own.
    #[command(after_help = "\
Examples:
  quorumlite load data/new old.db
  quorumlite load --replace data/app old.db
  sqlite3 old.db .dump | quorumlite load data/app -")]
    Load(LoadArgs),
    /// Make a data directory out of automatic backups, or list them.
    ///
    /// It is the first node of a new cluster, or a standalone database. Credentials are taken from the environment, as is
    /// the key: QUORUMLITE_BACKUP_KEY. See docs/backups.md.
    #[command(after_help = "\
Examples:
  quorumlite restore s3://bucket/app
  quorumlite restore s3://bucket/app data/n1
  quorumlite restore s3://bucket/app data/n1 --to-time 2027-03-01T12:00:00Z")]
    Restore(crate::stores::RestoreArgs),
    /// Open the node, and say how it is.
    #[command(after_help = "Example:\n  quorumlite status --json data/app")]
    Status(NodeArgs),
    /// List the members of the node's cluster.
    ///
    /// With --listen the node takes part, and asks each of them. Otherwise they are those that the directory names.
    #[command(after_help = "Example:\n  quorumlite members data/n1")]
    Members(NodeArgs),
    /// Check all data of a directory that no node has open.
    #[command(after_help = "Example:\n  quorumlite check data/n1 || echo 'restore it'")]
    Check {
        /// The data directory.
        dir: PathBuf,
    },
    /// Make a directory the start of a new cluster, where the old one has lost its majority for good.
    ///
    /// What only the lost nodes had is lost. A damaged directory is refused. Read docs/operations.md first.
    #[command(after_help = "Example:\n  quorumlite recover data/n3")]
    Recover {
        /// The data directory that knows most, as `quorumlite check` tells.
        dir: PathBuf,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
    },
    /// Print a script that completes these commands in your shell.
    #[command(after_help = "\
Example:
  quorumlite completions bash > ~/.local/share/bash-completion/completions/quorumlite")]
    Completions {
        /// The shell that it is for.
        shell: clap_complete::Shell,
    },
}

#[derive(Debug, Args)]
pub struct NodeArgs {
    /// The data directory.
    pub dir: PathBuf,
    #[command(flatten)]
    pub node: NodeOptions,
}

#[derive(Debug, Args)]
pub struct ShellArgs {
    /// The data directory; `:memory:`, or nothing, for a database that is gone at the end.
    #[arg(default_value = ":memory:")]
    pub dir: PathBuf,
    /// Statements and dot-commands to run in place of what is typed or piped.
    pub commands: Vec<String>,
    /// How rows are shown: see `.help mode` in the shell.
    #[arg(long)]
    pub mode: Option<Mode>,
    /// Show the names of columns.
    #[arg(long)]
    pub header: bool,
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
    /// The file to write.
    pub file: PathBuf,
    /// Replace the file if there is one, in one step.
    #[arg(long)]
    pub overwrite: bool,
    /// Leave free pages out.
    #[arg(long)]
    pub vacuum: bool,
    #[command(flatten)]
    pub node: NodeOptions,
}

#[derive(Debug, Args)]
pub struct LoadArgs {
    /// The data directory, which is made where there is none.
    pub dir: PathBuf,
    /// The SQLite file, or the script; `-` for a script from standard input.
    pub file: PathBuf,
    /// Let an SQLite file take the place of what is there.
    #[arg(long)]
    pub replace: bool,
    #[command(flatten)]
    pub node: NodeOptions,
}
