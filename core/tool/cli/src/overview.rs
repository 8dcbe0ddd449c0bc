//! `quorumlite status` and `quorumlite members`, as text or JSON.

use std::collections::BTreeSet;
use std::io::Write;

use quorumlite::{Member, ProblemSeverity, Status};
use serde_json::json;

use crate::args::NodeArgs;
use crate::connect::NodeConnection;
use crate::failure::{Failure, refuse_damage};
use crate::feeds::write_feed;
use crate::output::Output;
use crate::paths::require_database;

/// Runs `quorumlite status`.
pub fn status(args: NodeArgs, json: bool) -> Result<(), Failure> {
    let status =
        NodeConnection::existing(&args.dir, &args.node)?.once(async |node| Ok(node.status()?))?;
    let mut out = Output::standard();
    write_status(&status, json, &mut out)?;
    Ok(out.flush()?)
}

/// Runs `quorumlite members`.
pub fn members(args: NodeArgs, json: bool) -> Result<(), Failure> {
    require_database(&args.dir)?;
    let ask = |connection: NodeConnection| connection.once(async |node| Ok(node.members().await?));
    let members = match args.node.flags.listen.is_none().then(|| quorumlite::check(&args.dir)) {
        None => ask(NodeConnection::new(&args.dir, &args.node)?)?,
        Some(Err(error)) => {
            ask(NodeConnection::attach_if_in_use(error.into(), &args.dir, &args.node)?)?
        }
        Some(Ok(report)) => {
            refuse_damage(&report, &[])?;
            report.members
        }
    };
    let mut out = Output::standard();
    write_members(&members, json, &mut out)?;
    Ok(out.flush()?)
}

/// Prints `status` as text or JSON.
pub fn write_status(status: &Status, json: bool, out: &mut dyn Write) -> Result<(), Failure> {
    if json {
        return Ok(writeln!(out, "{}", json!(status))?);
    }
    let mut line = |name: &str, value: &str| writeln!(out, "{name:<9}{value}");
    line("node", &format!("{}, {}", status.node_id, status.role.as_str()))?;
    line("state", status.state)?;
    line("process", &status.owner_pid.to_string())?;
    line("cluster", &status.cluster_id)?;
    line("leader", status.leader_id.as_deref().unwrap_or("none"))?;
    if status.members.iter().any(|member| member.application.is_some()) {
        let is_active = |member: &&Member| member.application.as_deref() == Some("active");
        // Without a majority, nobody can take the lock from a machine that has failed.
        let describe = |member: &Member| match member.reachable {
            Some(false) => format!("{}, which does not respond", member.node_id),
            _ => member.node_id.clone(),
        };
        let active: Vec<_> = status.members.iter().filter(is_active).map(describe).collect();
        line("active", &if active.is_empty() { "none".to_owned() } else { active.join(", ") })?;
    }
    line("serves", status.not_serving.as_deref().map_or("yes", |_| "no"))?;
    if let Some(failures) = status.failures_tolerated {
        line("failures", &format!("{failures} tolerated"))?;
    }
    if let Some(url) = &status.http_url {
        line("http", url)?;
    }
    line("log", &format!("index {}, {} bytes", status.last_log_index, status.log_bytes))?;
    line("wal", &format!("{} bytes", status.wal_bytes))?;
    line("applied", &format!("index {}", status.applied_index))?;
    if let Some(lag) = status.backup_lag_us {
        let seconds = |us: u64| us / 1_000_000;
        let full =
            status.backup_age_us.map(|age| format!("last full backup {} s ago", seconds(age)));
        let full = full.as_deref().unwrap_or("no full backup is known");
        line(
            "backups",
            &format!("index {}, {} s behind; {full}", status.backup_index, seconds(lag)),
        )?;
    }
    if let Some(percent) = status.local_read_percent.filter(|_| status.members.len() > 1) {
        line(
            "reads",
            &format!("{percent} % of those at acknowledged were local, since the node opened"),
        )?;
    }
    if let Some(holder) = &status.write_lock_holder {
        line("writer", &format!("{holder} holds the write lock"))?;
    }
    line("version", &format!("{}, SQLite {}", status.version, status.sqlite_version))?;
    for name in &status.unreplicated_files {
        line("file", &format!("{name} is not replicated, until a command opens it for writing"))?;
    }
    for path in &status.kept_files {
        line("kept", path)?;
    }
    // One cause can have two codes, such as a full disk that also stops writes.
    let mut printed = BTreeSet::new();
    for problem in status.problems.iter().filter(|problem| printed.insert(&problem.message)) {
        let name = if problem.severity == ProblemSeverity::Note { "note" } else { "warning" };
        for text in problem.message.lines() {
            line(name, text)?;
        }
    }
    for feed in &status.feeds {
        write!(out, "feed     ")?;
        write_feed(feed, out)?;
    }
    if status.members.len() > 1 {
        write_members(&status.members, false, out)?;
    }
    Ok(())
}

/// Writes a line for each member.
pub fn write_members(members: &[Member], json: bool, out: &mut dyn Write) -> Result<(), Failure> {
    if json {
        return Ok(writeln!(out, "{}", json!(members))?);
    }
    for member in members {
        let address = if member.address.is_empty() { "standalone" } else { &member.address };
        let answers = match member.reachable {
            Some(true) => ", reachable",
            Some(false) => ", unreachable",
            None => "",
        };
        let applied = member.applied_index.map(|index| format!(", applied {index}"));
        let applied = applied.unwrap_or_default();
        let http = member.http_url.as_ref().map(|url| format!(", {url}")).unwrap_or_default();
        let id = &member.node_id;
        let role = member.role.as_str();
        let application = member.application.as_ref().map(|state| format!(", {state}"));
        let application = application.unwrap_or_default();
        let lease = if member.has_read_lease { ", read lease" } else { "" };
        writeln!(out, "{id} {address} {role}{application}{answers}{applied}{lease}{http}")?;
        if let Some(problem) = &member.problem {
            writeln!(out, "  warning: {problem}")?;
        }
    }
    Ok(())
}
