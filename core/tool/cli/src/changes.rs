//! `quorumlite changes`: prints a feed as JSON lines.

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorumlite::{Change, Commit, ErrorKind, Feed, Node, TemporaryFeed, Value};
use serde_json::json;

use crate::connect::NodeConnection;
use crate::database::DatabaseArg;
use crate::duration::seconds;
use crate::failure::Failure;
use crate::feeds::CaptureArgs;
use crate::node_options::NodeOptions;
use crate::output::Output;
use crate::shell::json_value;
use crate::system::shutdown_signal;

/// A batch is printed and acknowledged once it has this many changes.
const BATCH_CHANGES: usize = 4096;

#[derive(Debug, Args)]
pub struct ChangesArgs {
    /// The data directory.
    dir: PathBuf,
    /// Consume this feed instead of a temporary one. Printed changes are acknowledged.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["tables", "snapshot", "max_bytes", "databases"])]
    feed: Option<String>,
    #[command(flatten)]
    capture: CaptureArgs,
    #[command(flatten)]
    database: DatabaseArg,
    /// Exit after this long without a change.
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    idle_timeout: Option<Duration>,
    #[command(flatten)]
    node: NodeOptions,
}

/// Runs `quorumlite changes`.
pub fn changes(args: ChangesArgs) -> Result<(), Failure> {
    let connection = NodeConnection::existing(&args.dir, &args.node)?;
    let done = connection.threads.block_on(consume(&connection.node, args));
    done.and(connection.close())
}

/// Closes the feed even after Ctrl-C, SIGTERM or an error.
async fn consume(node: &Node, args: ChangesArgs) -> Result<(), Failure> {
    let node = args.database.open(node).await?;
    let mut temporary = None;
    let mut consumer = None;
    let signal = shutdown_signal()?;
    let printing = async {
        let name = match args.feed {
            Some(name) => name,
            None => {
                let guard = node.temporary_feed().await?;
                let name = guard.name.clone();
                // Set first, because an interrupted call may still create the feed.
                temporary = Some(guard);
                // A forgotten terminal must not stop the application's writes.
                let lossy = true;
                node.create_feed(&name, args.capture.into_options(None, lossy)).await?;
                name
            }
        };
        let feed = node.feed(&name).await?;
        consumer = Some(feed.clone());
        print_changes(&feed, args.idle_timeout).await
    };
    let printed = tokio::select! {
        printed = printing => printed,
        () = signal => Err(Failure::Interrupted),
    };
    if let Some(feed) = consumer {
        feed.close().await;
    }
    let Some(TemporaryFeed { name, .. }) = &temporary else { return printed };
    match node.drop_feed(name).await {
        // The feed was never created, or is gone already.
        Err(error) if error.kind() == ErrorKind::Config => printed,
        Err(error) => {
            let advice =
                format!("run `quorumlite feeds DIR drop {name}` to remove the temporary feed");
            Err(error.with_advice(advice).into())
        }
        Ok(()) => printed,
    }
}

/// Waits for one commit, and adds those that are ready. Returns none at the timeout.
async fn next_batch(feed: &Feed, mut timeout: Option<Duration>) -> Result<Vec<Commit>, Failure> {
    let mut commits = Vec::new();
    let mut changes = 0;
    while changes < BATCH_CHANGES
        && let Some(commit) = feed.next(timeout).await?
    {
        changes += commit.changes.len();
        commits.push(commit);
        timeout = Some(Duration::ZERO);
    }
    Ok(commits)
}

async fn print_changes(feed: &Feed, idle_timeout: Option<Duration>) -> Result<(), Failure> {
    loop {
        let commits = next_batch(feed, idle_timeout).await?;
        let Some(position) = commits.last().map(|commit| commit.position) else { return Ok(()) };
        // On another thread, so that Ctrl-C works while the pipe is full.
        let printed = tokio::task::spawn_blocking(move || {
            let mut out = Output::standard();
            for commit in &commits {
                write_commit(commit, &mut out)?;
            }
            out.flush()
        });
        printed.await.map_err(io::Error::other)??;
        feed.ack(position).await?;
    }
}

/// Writes a line for each change. `last` marks the final line of a transaction.
fn write_commit(commit: &Commit, out: &mut dyn Write) -> io::Result<()> {
    let Commit { position, index, snapshot, changes, .. } = commit;
    let time = jiff::Timestamp::try_from(commit.time).map_err(io::Error::other)?;
    let database = json!(commit.database);
    let writer = json!(commit.writer);
    for (i, change) in changes.iter().enumerate() {
        let last = commit.last && i + 1 == changes.len();
        let op = change.op.as_str();
        let table = json!(&*change.table);
        let sql = json!(change.sql);
        let [before, after] =
            [&change.before, &change.after].map(|values| row(change, values.as_deref()));
        let old = json!(change.old_rowid);
        let new = json!(change.new_rowid);
        write!(out, r#"{{"position":{position},"index":{index},"time":"{time}","last":{last},"#)?;
        write!(out, r#""snapshot":{snapshot},"op":"{op}","table":{table},"before":{before},"#)?;
        write!(out, r#""after":{after},"old_rowid":{old},"new_rowid":{new},"sql":{sql},"#)?;
        writeln!(out, r#""database":{database},"writer":{writer}}}"#)?;
    }
    Ok(())
}

/// A JSON object with the columns in their declared order, or `null`.
fn row(change: &Change, values: Option<&[Value]>) -> String {
    let Some(values) = values else { return "null".to_owned() };
    let fields = change.columns.iter().zip(values);
    let fields: Vec<_> =
        fields.map(|(name, value)| format!("{}:{}", json!(name), json_value(value))).collect();
    format!("{{{}}}", fields.join(","))
}
