//! `quorumlite tokens`: lists, issues, updates and revokes device tokens.

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use jiff::Timestamp;
use quorumlite::{Rights, TokenInfo};
use serde_json::json;

use crate::connect::NodeConnection;
use crate::duration::seconds;
use crate::failure::Failure;
use crate::node_options::NodeOptions;
use crate::output::Output;

#[derive(Debug, Args)]
pub struct TokensArgs {
    /// The data directory of a member.
    dir: PathBuf,
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print a new token, which replaces any earlier one of this name. It cannot be shown again.
    Issue {
        /// The device's name.
        name: String,
        /// A database that the device receives, or a pattern such as 'teams/7/*'. May be repeated.
        /// The default is `main`.
        #[arg(long = "database", value_name = "NAME")]
        databases: Option<Vec<String>>,
        /// A further database or pattern, which the device only reads. May be repeated. It needs
        /// --database.
        #[arg(long, value_name = "NAME", requires = "databases")]
        read_only: Option<Vec<String>>,
        /// `read` or `write`. Either lets the device copy all of those databases.
        #[arg(long, default_value = "read")]
        rights: Rights,
        /// The token's lifetime. By default it does not expire.
        #[arg(long, value_name = "SECONDS", value_parser = seconds)]
        expires: Option<Duration>,
    },
    /// Change what a token allows, without replacing it. What you omit stays as it is.
    Update {
        /// The device's name.
        name: String,
        /// A database or pattern of the new list. May be repeated. The device deletes the replicas
        /// that it loses.
        #[arg(long = "database", value_name = "NAME")]
        databases: Option<Vec<String>>,
        /// Empty that list.
        #[arg(long, conflicts_with = "databases")]
        no_databases: bool,
        /// A database or pattern of the new list of those that are only read. May be repeated.
        #[arg(long, value_name = "NAME")]
        read_only: Option<Vec<String>>,
        /// Empty that list.
        #[arg(long, conflicts_with = "read_only")]
        no_read_only: bool,
        /// `read` or `write`, for the databases of --database.
        #[arg(long)]
        rights: Option<Rights>,
    },
    /// Revoke a token and disconnect its device.
    Revoke {
        /// The device's name.
        name: String,
    },
}

/// Prints the token that was issued, and otherwise lists the tokens.
pub fn tokens(args: TokensArgs, json: bool) -> Result<(), Failure> {
    let TokensArgs { dir, action, node } = args;
    let connection = NodeConnection::existing(&dir, &node)?;
    let mut out = Output::standard();
    if let Some(Action::Issue { name, databases, read_only, rights, expires }) = action {
        let token = connection.once(async move |node| {
            Ok(node.issue_token_with(&name, rights, expires, databases, read_only).await?)
        })?;
        writeln!(out, "{}", if json { json!({ "token": token }).to_string() } else { token })?;
        return Ok(out.flush()?);
    }
    let tokens = connection.once(async move |node| {
        match action {
            Some(Action::Update {
                name,
                databases,
                no_databases,
                read_only,
                no_read_only,
                rights,
            }) => {
                let databases = databases.or(no_databases.then(Vec::new));
                let read_only = read_only.or(no_read_only.then(Vec::new));
                node.update_token(&name, rights, databases, read_only).await?;
            }
            Some(Action::Revoke { name }) => node.revoke_token(&name).await?,
            Some(Action::Issue { .. }) | None => {}
        }
        Ok(node.tokens().await?)
    })?;
    if json {
        writeln!(out, "{}", json!(tokens))?;
    } else {
        for token in &tokens {
            write_token(token, &mut out)?;
        }
    }
    Ok(out.flush()?)
}

fn write_token(token: &TokenInfo, out: &mut dyn Write) -> io::Result<()> {
    let time =
        |ms: u64| Timestamp::from_second((ms / 1000).cast_signed()).map_err(io::Error::other);
    write!(out, "{} ({} {}", token.name, token.rights, token.databases.join(", "))?;
    if !token.read_only.is_empty() {
        write!(out, "; read only {}", token.read_only.join(", "))?;
    }
    write!(out, "): ")?;
    write!(out, "issued {}, ", time(token.issued_at_ms)?)?;
    match token.expires_at_ms.map(time).transpose()? {
        None => write!(out, "does not expire, ")?,
        Some(end) if end <= Timestamp::now() => write!(out, "expired {end}, ")?,
        Some(end) => write!(out, "expires {end}, ")?,
    }
    match token.last_seen_at_ms.zip(token.lag) {
        None => write!(out, "not seen yet")?,
        Some((seen, lag)) => write!(out, "last seen {} with lag {lag}", time(seen)?)?,
    }
    // Quoted and escaped, because the device chooses it.
    if let Some(label) = &token.label {
        write!(out, ", label {label:?}")?;
    }
    writeln!(out)
}
