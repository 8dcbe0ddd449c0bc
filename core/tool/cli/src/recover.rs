//! `quorumlite recover`: starts a new cluster from one directory, after confirmation. And
//! `quorumlite accept-move`, with which a copied directory stays in its cluster.

use std::io::{self, BufRead, IsTerminal, Write};
use std::path::Path;

use quorumlite::{CheckReport, Error, ErrorCode, recover_lost_quorum};
use serde_json::json;

use crate::check::write_report;
use crate::failure::{Failure, refuse_damage};
use crate::output::Output;

const QUESTION: &str = "\
This directory will become a new single-node cluster. Writes that only other nodes had are lost, even if acknowledged.
If it is a copy for a separate cluster, such as staging, the original is not affected. If it replaces the old cluster:
Are all other nodes of the old cluster stopped permanently, do you have a copy of this directory, and is no other
one more recent (a higher term, or in the same term a higher index, above)? Type yes to continue: ";

/// The findings of `check` that recovery fixes.
const FIXED_BY_RECOVERY: [ErrorCode; 2] = [ErrorCode::ConfigRecovery, ErrorCode::CorruptionHistory];

/// Recovers `dir`. `yes` skips the confirmation.
pub fn recover(dir: &Path, yes: bool, json: bool) -> Result<(), Failure> {
    if !yes && !io::stdin().is_terminal() {
        let message = "recover needs confirmation: run it at a terminal, or pass --yes";
        return Err(Error::new(ErrorCode::ConfigRecovery, message).into());
    }
    let report = quorumlite::check(dir)?;
    refuse_damage(&report, &FIXED_BY_RECOVERY).map_err(|error| {
        error.context(
            "nothing was changed: a new cluster needs an intact copy, and this one is damaged",
        )
    })?;
    if !yes {
        ask(&report)?;
    }
    let done = recover_lost_quorum(dir)?;
    let mut out = io::stdout();
    if json {
        let done = json!(done);
        return Ok(writeln!(out, "{done}")?);
    }
    writeln!(out, "{} is now the only member of cluster {}", done.node_id, done.cluster_id)?;
    if !done.removed.is_empty() {
        writeln!(out, "removed: {}", done.removed.join(", "))?;
    }
    Ok(writeln!(
        out,
        "Open it, then add the other nodes with join or peers, and with empty data directories."
    )?)
}

/// Lets the copy `dir` open as the member whose files it has.
pub fn accept_move(dir: &Path, json: bool) -> Result<(), Failure> {
    quorumlite::accept_move(dir)?;
    let mut out = io::stdout();
    if json {
        return Ok(writeln!(out, "{}", json!({ "accepted": true }))?);
    }
    Ok(writeln!(out, "{} will open as the same member. Never start the original.", dir.display())?)
}

fn ask(report: &CheckReport) -> Result<(), Failure> {
    let mut err = Output::errors();
    write_report(report, false, &mut err)?;
    write!(err, "\n{QUESTION}")?;
    err.flush()?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    if answer.trim() == "yes" {
        return Ok(());
    }
    writeln!(err, "Nothing was changed.")?;
    err.flush()?;
    Err(Failure::Ended(1))
}
