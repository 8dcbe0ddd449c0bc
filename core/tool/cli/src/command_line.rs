//! [`Cli`]: the commands and their help texts.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand};

use crate::args::{BackupArgs, BenchArgs, LoadArgs, MemberArgs, NodeArgs, ServeArgs, ShellArgs};
use crate::duration::seconds;
use crate::environment::with_variable;

/// Replicated SQLite inside your application: a SQL shell, backups, integrity checks and a server.
///
/// If a node is running in the data directory, a command attaches to it. Otherwise the command
/// opens the directory until it finishes.
#[derive(Debug, Parser)]
#[command(name = "quorumlite", version, after_help = EXIT_STATUS)]
pub struct Cli {
    /// Print results and errors as JSON.
    #[arg(long, global = true)]
    pub json: bool,
    #[command(subcommand)]
    pub command: Command,
}

const EXIT_STATUS: &str = "Exit status: 0 done; 1 a statement failed; 2 an argument, an option or \
                           the directory is wrong; 3 unavailable, try again later; 4 data is \
                           damaged; 130 interrupted; 141 the output pipe was closed.";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run SQL interactively, from standard input or from arguments.
    #[command(after_help = "\
Examples:
  quorumlite shell data/app
  quorumlite shell data/app 'SELECT count(*) FROM person'
  quorumlite shell data/.quorumlite --database users/ann.db
  quorumlite shell --mode csv data/app < report.sql > report.csv

sqlite3-style options also work: -header, -csv, -box and so on.")]
    #[command(args_override_self = true)]
    Shell(ShellArgs),
    /// Run an application with its SQLite files replicated.
    ///
    /// The application keeps its own driver, and the files stay plain SQLite: to go back, start it
    /// without `run`.
    ///
    /// Cluster options come from the same environment variables as for `serve`. In a cluster the
    /// command runs on one machine at a time, and another takes over when it fails. See
    /// docs/guides/existing-applications.md.
    #[command(after_help = "\
Examples:
  quorumlite run --database db.sqlite3 -- python manage.py runserver
  quorumlite run --database data/ --health 0.0.0.0:7002 -- node server.js
  quorumlite run --database app.db --once -- python manage.py migrate")]
    Run(crate::run::RunArgs),
    /// Move the application that `quorumlite run` supervises to another member.
    ///
    /// The active instance is stopped first, and has 30 seconds for that.
    #[command(after_help = "Example:\n  quorumlite move app.db.quorumlite n2")]
    Move {
        /// The data directory of any running member.
        dir: PathBuf,
        /// The ID of a standby, as shown by `quorumlite status`. By default any is chosen.
        member: Option<String>,
    },
    /// Replicate the SQLite files of this machine that the cluster does not have.
    ///
    /// Use it if `quorumlite run` waits for you to choose, and this machine has the right files. Those
    /// that `run` has asked about replace the cluster's databases, which can be undone for an hour.
    /// If the application is running, restart it afterwards.
    #[command(after_help = "Example:\n  quorumlite adopt data/.quorumlite")]
    Adopt {
        /// The data directory of the running member that has the right files.
        dir: PathBuf,
    },
    /// Continue with the cluster's databases instead of this machine's files.
    ///
    /// Use it if `quorumlite run` waits for you to choose. The files stay set aside until you delete
    /// them.
    #[command(after_help = "Example:\n  quorumlite reject data/.quorumlite")]
    Reject {
        /// The data directory of the running member that has the wrong files.
        dir: PathBuf,
    },
    /// List the folders that `run --files` replicates, or bring their deleted files back.
    ///
    /// The cluster keeps a deleted file for an hour.
    #[cfg(target_os = "linux")]
    #[command(
        after_help = "Examples:\n  quorumlite files data/.quorumlite deleted\n  quorumlite files data/.quorumlite undelete data/uploads"
    )]
    Files(crate::files::FilesArgs),
    /// Run a node without an application, until SIGINT or SIGTERM.
    ///
    /// The directory and every option of the node can also come from the environment: --http-users
    /// is QUORUMLITE_HTTP_USERS. Separate the items of a list with commas.
    #[command(mut_args(with_variable))]
    #[command(after_help = "\
Examples, serving HTTP and adding a third voter:
  quorumlite serve data/n1 --http 127.0.0.1:4001
  quorumlite serve data/n3 --listen 10.0.0.3:7001 --join 10.0.0.1:7001 --secret-file secret")]
    Serve(ServeArgs),
    /// Serve the web console for a data directory, until SIGINT or SIGTERM.
    ///
    /// The printed URL works only on this machine. It contains a token that gives full access.
    #[command(after_help = "Example:\n  quorumlite console data/app")]
    Console {
        /// The port on 127.0.0.1. By default a free one is chosen.
        #[arg(long, default_value_t = 0, hide_default_value = true)]
        port: u16,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Hash a password for the HTTP users file.
    ///
    /// It prompts on a terminal, and otherwise reads the first line of standard input.
    #[cfg(feature = "http")]
    #[command(after_help = "Example:\n  quorumlite hash-password < password.txt")]
    HashPassword,
    /// Check that a node is running in the directory and can serve writes.
    ///
    /// The exit status is 0 if so, and 3 if not, for example without a leader. This never opens
    /// the directory itself, so it is safe as the health check of a container.
    #[command(after_help = "\
Examples:
  quorumlite health data/n1
  quorumlite health data/n1 --can-stop")]
    Health {
        /// The data directory.
        #[arg(env = "QUORUMLITE_DIR", hide_env_values = true)]
        dir: PathBuf,
        /// Check instead that writes would continue if this node stopped now.
        #[arg(long)]
        can_stop: bool,
        /// Succeed despite a lost feed, refused backups or an expired certificate, which may
        /// affect all nodes at once. Use this for a readiness probe.
        #[arg(long, conflicts_with = "can_stop")]
        ready: bool,
        /// How long to wait for the node's answer.
        #[arg(long, value_name = "SECONDS", default_value = "3", value_parser = seconds)]
        timeout: Duration,
    },
    /// Write a database into a plain SQLite file.
    #[command(after_help = "\
Examples:
  quorumlite backup data/app backup.db
  quorumlite backup --compress data/app - | ssh vault 'cat > app.db.gz'")]
    Backup(BackupArgs),
    /// Print a database as SQL statements.
    #[command(after_help = "Example:\n  quorumlite dump data/app | sqlite3 copy.db")]
    Dump {
        #[command(flatten)]
        database: crate::database::DatabaseArg,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Load an SQLite file, or run a script such as a dump.
    ///
    /// A database file replaces all content. A script adds to it, atomically unless the script has
    /// its own transactions.
    #[command(after_help = "\
Examples:
  quorumlite load data/new old.db
  quorumlite load --replace data/app old.db
  sqlite3 old.db .dump | quorumlite load data/app -")]
    Load(LoadArgs),
    /// Create a data directory from automatic backups, or list the backups.
    ///
    /// The result is a standalone database or the first node of a new cluster. Credentials and the
    /// key (QUORUMLITE_BACKUP_KEY) come from the environment. See docs/guides/backups.md.
    #[command(mut_arg("node_id", with_variable))]
    #[command(after_help = "\
Examples:
  quorumlite restore s3://bucket/app
  quorumlite restore s3://bucket/app data/n1
  quorumlite restore s3://bucket/app data/n1 --to-time 2027-03-01T12:00:00Z")]
    Restore(crate::restore::RestoreArgs),
    /// Restore the latest backup into a temporary folder, and check it.
    ///
    /// Nothing is written to the store. The folder is in TMPDIR and needs space for the database.
    #[command(after_help = "Example:\n  quorumlite verify s3://bucket/app")]
    Verify(crate::restore::VerifyArgs),
    /// Make the new key of the members the key of the automatic backups.
    ///
    /// First restart all members with that key, and with the previous one in
    /// QUORUMLITE_BACKUP_OLD_KEYS. See docs/guides/backups.md#rotate-the-key.
    #[command(after_help = "Example:\n  quorumlite rotate-backup-key data/n1")]
    RotateBackupKey(NodeArgs),
    /// Print changes as they are committed, one JSON object per line.
    ///
    /// Without --feed, this creates a temporary feed and drops it on exit. See
    /// docs/guides/changes.md#change-feeds.
    #[command(after_help = "\
Examples:
  quorumlite changes data/app --table person
  quorumlite changes data/app --feed audit >> audit.jsonl")]
    Changes(crate::changes::ChangesArgs),
    /// List the databases, or create, drop or migrate them.
    #[command(after_help = "\
Examples:
  quorumlite databases data/app
  quorumlite databases data/app create users/ann --migrations migrations
  quorumlite databases data/app migrate 'users/*' migrations
  quorumlite databases data/app drop users/ann")]
    Databases(crate::databases::DatabasesArgs),
    /// List the change feeds, or create, drop or resume one.
    #[command(after_help = "\
Examples:
  quorumlite feeds data/app
  quorumlite feeds data/app create audit --table person --snapshot
  quorumlite feeds data/app drop audit")]
    Feeds(crate::feeds::FeedsArgs),
    /// List the device tokens, or issue, update or revoke one.
    #[command(after_help = "\
Examples:
  quorumlite tokens data/app
  quorumlite tokens data/app issue till-7 --rights write --expires 2592000
  quorumlite tokens data/app update till-7 --read-only prices
  quorumlite tokens data/app revoke till-7")]
    Tokens(crate::tokens::TokensArgs),
    /// Show the node's status.
    #[command(after_help = "Example:\n  quorumlite status --json data/app")]
    Status(NodeArgs),
    /// List the members of the node's cluster.
    ///
    /// A running node, or one opened with --listen, contacts each member. Otherwise the list comes
    /// from the data directory.
    #[command(after_help = "Example:\n  quorumlite members data/n1")]
    Members(NodeArgs),
    /// Remove a member from the node's cluster.
    #[command(after_help = "Example:\n  quorumlite remove data/n1 n3")]
    Remove {
        #[command(flatten)]
        member: MemberArgs,
        /// Remove it even if too few remaining voters are reachable. Writes then wait for them.
        #[arg(long, help_heading = None)]
        force: bool,
    },
    /// Make a learner a voter, such as the second member of a cluster of two.
    #[command(after_help = "Example:\n  quorumlite promote data/n1 n2")]
    Promote(MemberArgs),
    /// Transfer leadership to another voter.
    #[command(after_help = "Example:\n  quorumlite transfer data/n1 n2")]
    Transfer(MemberArgs),
    /// Measure how fast the node and its cluster read and write, without changing any data.
    ///
    /// The writes are replicated to all members but touch no table. They compete with the
    /// application's load.
    #[command(
        after_help = "Example:\n  quorumlite bench data/n1 --clients 64 --consistency linearizable"
    )]
    Bench(BenchArgs),
    /// Check a data directory for damage. Its node must not be running.
    #[command(after_help = "Example:\n  quorumlite check data/n1 || echo 'restore it'")]
    Check {
        /// The data directory.
        dir: PathBuf,
    },
    /// Start a new cluster from this directory after the old one has permanently lost its majority.
    ///
    /// It also makes a copy, such as for staging, a cluster of its own. Writes that only the other
    /// nodes had are not in the new cluster. A damaged directory is refused. Read
    /// docs/runbooks/lost-quorum.md first.
    #[command(after_help = "Example:\n  quorumlite recover data/n3")]
    Recover {
        /// The most up-to-date data directory, according to `quorumlite check`.
        dir: PathBuf,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Let a directory that was moved by copying its files open as the same member.
    ///
    /// It is needed only if no majority can confirm the copy, as after moving a whole cluster. Its
    /// node must not have run since the copy was made, and the original must never run again. Read
    /// docs/runbooks/copied-directory.md first.
    #[command(after_help = "Example:\n  quorumlite accept-move data/n1")]
    AcceptMove {
        /// The copy of the data directory.
        dir: PathBuf,
    },
    /// Print a shell completion script.
    #[command(after_help = "\
Example:
  quorumlite completions bash > ~/.local/share/bash-completion/completions/quorumlite")]
    Completions {
        /// The target shell.
        shell: clap_complete::Shell,
    },
    /// Print the manual page, or write it and those of all commands into a directory.
    #[command(after_help = "Example:\n  quorumlite man ~/.local/share/man/man1")]
    Man {
        /// The output directory.
        dir: Option<PathBuf>,
    },
}
