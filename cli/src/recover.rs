//! `quorumlite recover`: asks, and then makes a directory the start of a new cluster.

use std::io::{self, BufRead, IsTerminal, Write};
use std::path::Path;

use quorumlite::{CheckReport, Error, recover_lost_quorum};
use serde_json::json;

use crate::check::{refuse_damage, write_report};
use crate::failure::Failure;
use crate::generated;
use crate::shell::output::Output;

const QUESTION: &str = "\
This directory is to begin a new cluster, alone. Writes that only other nodes had are lost, also acknowledged ones.
Are all other nodes of the old cluster stopped and gone for good, is there a copy of this directory, and does no other
one know more (a higher term, or in the same term a higher index, above)? Type yes to go on: ";

/// What `check` finds and this mends.
const MENDED: [&str; 2] = ["CONFIG_RECOVERY", "CORRUPTION_HISTORY"];

/// Carries it out on `dir`; `yes` stands for the answer.
pub fn recover(dir: &Path, yes: bool, json: bool) -> Result<(), Failure> {
    if !yes && !io::stdin().is_terminal() {
        let message = "recover asks a question: answer it at a terminal, or say --yes";
        return Err(Error::config("CONFIG_RECOVERY", message).into());
    }
    let report = quorumlite::check(dir)?;
    refuse_damage(&report, &MENDED).map_err(|error| {
        error.context(
            "nothing was changed: a new cluster needs a sound copy, and this one is damaged",
        )
    })?;
    if !yes {
        ask(&report)?;
    }
    let done = recover_lost_quorum(dir)?;
    let mut out = io::stdout();
    if json {
        let done = json!(generated::Recovery::from(done));
        return Ok(writeln!(out, "{done}")?);
    }
    writeln!(out, "{} is now alone in the cluster {}", done.node_id, done.cluster_id)?;
    if !done.removed.is_empty() {
        writeln!(out, "gone: {}", done.removed.join(", "))?;
    }
    Ok(writeln!(out, "Open it without join, and let empty directories join it.")?)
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
