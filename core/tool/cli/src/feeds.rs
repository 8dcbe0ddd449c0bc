//! `quorumlite feeds`: lists, creates, drops and resumes change feeds.

use std::io::{self, Write};
use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorumlite::driver::MAIN;
use quorumlite::{FeedInfo, FeedOptions, Webhook, WebhookFormat};
use serde_json::json;

use crate::connect::NodeConnection;
use crate::database::DatabaseArg;
use crate::failure::Failure;
use crate::node_options::NodeOptions;
use crate::output::Output;

#[derive(Debug, Args)]
pub struct FeedsArgs {
    /// The data directory.
    dir: PathBuf,
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create a feed, unless it exists with the same definition.
    Create {
        /// The feed's name.
        name: String,
        #[command(flatten)]
        capture: CaptureArgs,
        #[command(flatten)]
        database: DatabaseArg,
        /// At the size limit, lose the feed and its changes instead of failing writes.
        #[arg(long)]
        lossy: bool,
        /// Send the changes to this webhook URL.
        #[arg(long, value_name = "URL")]
        webhook: Option<String>,
        /// The name of the credential that signs the requests.
        #[arg(long, value_name = "NAME", requires = "webhook")]
        credential: Option<String>,
        /// The format of the requests: `rqlite` (the default) or `debezium`.
        #[arg(long, requires = "webhook")]
        format: Option<WebhookFormat>,
    },
    /// Delete a feed and its unacknowledged changes.
    Drop {
        /// The feed's name.
        name: String,
        #[command(flatten)]
        database: DatabaseArg,
    },
    /// Resume a feed's webhook after the cluster was restored from a backup.
    Resume {
        /// The feed's name.
        name: String,
        #[command(flatten)]
        database: DatabaseArg,
    },
}

#[derive(Debug, Args)]
pub struct CaptureArgs {
    /// Record only this table. May be repeated.
    #[arg(long = "table", value_name = "TABLE")]
    tables: Option<Vec<String>>,
    /// Start with the existing rows.
    #[arg(long)]
    snapshot: bool,
    /// The limit for unacknowledged changes, in bytes. Default: 1 GiB.
    #[arg(long, value_name = "BYTES", value_parser = crate::size::bytes)]
    max_bytes: Option<u64>,
    /// Follow the databases that match this name or pattern, including future ones. May be
    /// repeated.
    #[arg(long, value_name = "PATTERN")]
    databases: Option<Vec<String>>,
}

impl CaptureArgs {
    pub fn into_options(self, webhook: Option<Webhook>, lossy: bool) -> FeedOptions {
        let CaptureArgs { tables, snapshot, max_bytes, databases } = self;
        FeedOptions { tables, snapshot, max_bytes, webhook, databases, lossy }
    }
}

/// Runs the action, if any, and then lists the feeds of all databases.
pub fn feeds(args: FeedsArgs, json: bool) -> Result<(), Failure> {
    let FeedsArgs { dir, action, node } = args;
    let feeds = NodeConnection::existing(&dir, &node)?.once(async move |node| {
        match action {
            Some(Action::Create {
                name,
                capture,
                database,
                lossy,
                webhook,
                credential,
                format,
            }) => {
                let format = format.unwrap_or_default();
                let webhook = webhook.map(|url| Webhook { url, credential, format });
                database
                    .open(node)
                    .await?
                    .create_feed(&name, capture.into_options(webhook, lossy))
                    .await?;
            }
            Some(Action::Drop { name, database }) => {
                database.open(node).await?.drop_feed(&name).await?
            }
            Some(Action::Resume { name, database }) => {
                database.open(node).await?.resume_feed(&name).await?
            }
            None => {}
        }
        Ok(node.all_feeds().await?)
    })?;
    let mut out = Output::standard();
    if json {
        writeln!(out, "{}", json!(feeds))?;
    } else {
        for feed in &feeds {
            write_feed(feed, &mut out)?;
        }
    }
    Ok(out.flush()?)
}

/// Describes `feed` in one line.
pub fn write_feed(feed: &FeedInfo, out: &mut dyn Write) -> io::Result<()> {
    let FeedInfo { name, database, databases, tables, lag, lag_bytes, max_bytes, .. } = feed;
    let tables = if tables.is_empty() { "all tables".to_owned() } else { tables.join(", ") };
    let source = if databases.is_empty() { database.clone() } else { databases.join(", ") };
    let tables = if source == MAIN { tables } else { format!("{tables} of {source}") };
    if feed.lost {
        write!(out, "{name} ({tables}): lost")?
    } else {
        write!(out, "{name} ({tables}): lag {lag}, {lag_bytes} of {max_bytes} bytes")?
    }
    if feed.lossy {
        write!(out, ", lossy")?;
    }
    if let Some(url) = &feed.webhook_url {
        write!(out, ", to {url}{}", if feed.paused { ", paused" } else { "" })?;
    }
    if let Some(error) = &feed.error {
        write!(out, ", failing: {error}")?;
    }
    writeln!(out)
}
