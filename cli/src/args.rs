//! [`Cli`]: what can be said on the command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, value_parser};
use quorumlite::BackupFormat;

use crate::node_options::{NodeOptions, seconds};
use crate::shell::format::Mode;

/// SQLite inside the application, with a quorum of copies: a shell for its databases, backups, checks, and nodes
/// without an application.
///
/// Where a node runs in the data directory, in whatever application, a command attaches to it. Otherwise it opens the
/// directory for as long as it takes.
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
  quorumlite shell --mode csv data/app < report.sql > report.csv

Options may be written as those of sqlite3 are: -header, -csv, -box and so on.")]
    #[command(args_override_self = true)]
    Shell(ShellArgs),
    /// Run a node without an application, until SIGINT or SIGTERM.
    #[command(after_help = "\
Example, a third copy that votes:
  quorumlite serve data/n3 --listen 10.0.0.3:7001 --join 10.0.0.1:7001 --secret-file secret")]
    Serve(NodeArgs),
    /// Write the database into a plain SQLite file.
    #[command(after_help = "\
Examples:
  quorumlite backup data/app backup.db
  quorumlite backup --compress data/app - | ssh vault 'cat > app.db.gz'")]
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
    /// Say how the node is.
    #[command(after_help = "Example:\n  quorumlite status --json data/app")]
    Status(NodeArgs),
    /// List the members of the node's cluster.
    ///
    /// A node that runs asks each of them, and so does one that is opened with --listen. Otherwise they are those that the directory names.
    #[command(after_help = "Example:\n  quorumlite members data/n1")]
    Members(NodeArgs),
    /// Remove a member from the cluster of the node.
    #[command(after_help = "Example:\n  quorumlite remove data/n1 n3")]
    Remove {
        #[command(flatten)]
        member: MemberArgs,
        /// Also where too few of the voters that are left answer now: writes wait for them then.
        #[arg(long, help_heading = None)]
        force: bool,
    },
    /// Have another voter lead the cluster of the node.
    #[command(after_help = "Example:\n  quorumlite transfer data/n1 n2")]
    Transfer(MemberArgs),
    /// Measure how fast the node and its cluster read and write, without changing any data.
    ///
    /// The writes go through the log of all members, and touch no table. The application has to share the node meanwhile.
    #[command(
        after_help = "Example:\n  quorumlite bench data/n1 --clients 64 --consistency linearizable"
    )]
    Bench(BenchArgs),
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
    /// Print the manual page, or write it and those of all commands into a directory.
    #[command(after_help = "Example:\n  quorumlite man ~/.local/share/man/man1")]
    Man {
        /// Where the pages are to be.
        dir: Option<PathBuf>,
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
pub struct MemberArgs {
    /// The data directory of any member.
    pub dir: PathBuf,
    /// The id of the member that is meant, as `quorumlite members` shows it.
    pub member: String,
    #[command(flatten)]
    pub node: NodeOptions,
}

#[derive(Debug, Args)]
pub struct BenchArgs {
    /// The data directory.
    pub dir: PathBuf,
    /// How many ask at the same time.
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u32).range(1..=64))]
    pub clients: u32,
    /// How long it reads, and how long it writes.
    #[arg(long, default_value = "3", value_parser = seconds)]
    pub seconds: Duration,
    /// How large each write is.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(..=1 << 20))]
    pub bytes: u32,
    /// What is read. A statement that would write is refused.
    #[arg(long, value_name = "SQL", default_value = "SELECT count(*) FROM sqlite_schema")]
    pub query: String,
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
    /// Do not show them.
    #[arg(long, overrides_with = "header")]
    pub noheader: bool,
    /// What stands between values.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub separator: Option<String>,
    /// What stands after rows.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub newline: Option<String>,
    /// What is shown in place of NULL.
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
    /// Read a terminal as a pipe is read: no prompt, no editing.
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
    /// Replace the file if there is one, in one step.
    #[arg(long)]
    pub overwrite: bool,
    /// Leave free pages out.
    #[arg(long)]
    pub vacuum: bool,
    /// `sqlite` for a database file, `sql` for a text of statements.
    #[arg(long, default_value = "sqlite")]
    pub format: BackupFormat,
    /// Compress it with gzip; `load` takes it as it is.
    #[arg(long)]
    pub compress: bool,
    /// Wait until the node has all up to this index of the log.
    #[arg(long, value_name = "INDEX", default_value_t = 0, hide_default_value = true)]
    pub after: u64,
    /// Tell on standard error how far it is.
    #[arg(long)]
    pub progress: bool,
    #[command(flatten)]
    pub node: NodeOptions,
}

#[derive(Debug, Args)]
pub struct LoadArgs {
    /// The data directory, which is made where there is none.
    pub dir: PathBuf,
    /// The SQLite file, or the script, compressed with gzip or not; `-` for standard input.
    pub file: PathBuf,
    /// Let an SQLite file take the place of what is there.
    #[arg(long)]
    pub replace: bool,
    #[command(flatten)]
    pub node: NodeOptions,
}
