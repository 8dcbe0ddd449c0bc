//! What a node and its members say of themselves, for people and as JSON.

use std::io::Write;

use quorumlite::{Member, SnapshotProgress, Status};
use serde_json::{Value, json};

use crate::args::NodeArgs;
use crate::check::refuse_damage;
use crate::failure::Failure;
use crate::reach::Reached;
use crate::run::check_there;
use crate::shell::output::Output;

/// Carries out `quorumlite status`.
pub fn status(args: NodeArgs, json: bool) -> Result<(), Failure> {
    check_there(&args.dir)?;
    let status =
        Reached::new(&args.dir, &args.node)?.once(async |node| Ok(node.status().await?))?;
    let mut out = Output::standard();
    write_status(&status, json, &mut out)?;
    Ok(out.flush()?)
}

/// Carries out `quorumlite members`.
pub fn members(args: NodeArgs, json: bool) -> Result<(), Failure> {
    check_there(&args.dir)?;
    let ask = |reached: Reached| reached.once(async |node| Ok(node.members().await?));
    let members = match args.node.listen.is_none().then(|| quorumlite::check(&args.dir)) {
        None => ask(Reached::new(&args.dir, &args.node)?)?,
        Some(Err(error)) => ask(Reached::instead(error.into(), &args.dir, &args.node)?)?,
        Some(Ok(report)) => {
            refuse_damage(&report, &[])?;
            report.members
        }
    };
    let mut out = Output::standard();
    write_members(&members, json, &mut out)?;
    Ok(out.flush()?)
}

/// Writes what `status` says.
pub fn write_status(status: &Status, json: bool, out: &mut dyn Write) -> Result<(), Failure> {
    if json {
        return Ok(writeln!(out, "{}", status_json(status))?);
    }
    let mut line = |name: &str, value: &str| writeln!(out, "{name:<9}{value}");
    line("node", &format!("{}, {}", status.node_id, status.role.as_str()))?;
    line("state", status.state)?;
    line("cluster", &status.cluster_id)?;
    line("leader", status.leader_id.as_deref().unwrap_or("none"))?;
    line("serves", status.not_serving.as_deref().map_or("yes", |_| "no"))?;
    line("log", &format!("index {}, {} bytes", status.last_log_index, status.log_bytes))?;
    line("applied", &format!("index {}", status.applied_index))?;
    line("version", &format!("{}, SQLite {}", status.version, status.sqlite_version))?;
    let halted = status.halted.as_ref().map(|halted| &halted.reason);
    let warnings =
        [&status.not_serving, &status.divergence, &status.clock_warning, &status.backup_error];
    for warning in warnings.into_iter().flatten().chain(halted) {
        line("warning", warning)?;
    }
    if status.members.len() > 1 {
        write_members(&status.members, false, out)?;
    }
    Ok(())
}

/// Writes a line for each member.
pub fn write_members(members: &[Member], json: bool, out: &mut dyn Write) -> Result<(), Failure> {
    if json {
        return Ok(writeln!(out, "{}", members_json(members))?);
    }
    for member in members {
        let address = if member.address.is_empty() { "standalone" } else { &member.address };
        let answers = match member.reachable {
            Some(true) => ", answers",
            Some(false) => ", does not answer",
            None => "",
        };
        let applied = member.applied_index.map(|index| format!(", applied {index}"));
        let applied = applied.unwrap_or_default();
        writeln!(out, "{} {address} {}{answers}{applied}", member.node_id, member.role.as_str())?;
    }
    Ok(())
}

fn status_json(status: &Status) -> Value {
    let halted = status.halted.as_ref().map(|halted| {
        json!({ "index": halted.index, "attempts": halted.attempts, "reason": halted.reason })
    });
    json!({
        "node_id": status.node_id,
        "cluster_id": status.cluster_id,
        "role": status.role.as_str(),
        "state": status.state,
        "leader_id": status.leader_id,
        "term": status.term,
        "not_serving": status.not_serving,
        "last_log_index": status.last_log_index,
        "commit_index": status.commit_index,
        "applied_index": status.applied_index,
        "durable_index": status.durable_index,
        "purged_index": status.purged_index,
        "log_bytes": status.log_bytes,
        "waiting_proposals": status.waiting_proposals,
        "waiting_entries": status.waiting_entries,
        "running_reads": status.running_reads,
        "waiting_reads": status.waiting_reads,
        "address": status.address,
        "checked_index": status.checked_index,
        "divergence": status.divergence,
        "last_refusal": status.last_refusal,
        "clock_warning": status.clock_warning,
        "backup_index": status.backup_index,
        "backup_error": status.backup_error,
        "version": status.version,
        "sqlite_version": status.sqlite_version,
        "apply_level": status.apply_level,
        "cluster_level": status.cluster_level,
        "fingerprint": status.fingerprint,
        "halted": halted,
        "snapshot": status.snapshot.as_ref().map(snapshot_json),
        "voters": status.voters,
        "members": members_json(&status.members),
    })
}

/// The members as JSON, with the names that every language has.
pub fn members_json(members: &[Member]) -> Value {
    let member = |member: &Member| {
        json!({
            "node_id": member.node_id,
            "address": member.address,
            "role": member.role.as_str(),
            "reachable": member.reachable,
            "applied_index": member.applied_index,
            "lag": member.lag,
            "round_trip_us": member.round_trip_us,
            "clock_offset_us": member.clock_offset_us,
            "version": member.version,
            "snapshot": member.snapshot.as_ref().map(snapshot_json),
        })
    };
    members.iter().map(member).collect()
}

fn snapshot_json(snapshot: &SnapshotProgress) -> Value {
    json!({
        "total_bytes": snapshot.total_bytes,
        "present_bytes": snapshot.present_bytes,
        "received_bytes": snapshot.received_bytes,
    })
}
