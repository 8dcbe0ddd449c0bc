//! `quorumlite check`.

use std::io::Write;
use std::path::Path;

use quorumlite::CheckReport;
use serde_json::json;

use crate::failure::{DAMAGED, Failure};
use crate::output::Output;
use crate::overview::write_members;

/// Checks the directory `dir` and prints the report.
pub fn check(dir: &Path, json: bool) -> Result<(), Failure> {
    let report = quorumlite::check(dir)?;
    let mut out = Output::standard();
    write_report(&report, json, &mut out)?;
    out.flush()?;
    if report.ok { Ok(()) } else { Err(Failure::Ended(DAMAGED)) }
}

/// Writes `report` in lines, or as JSON.
pub fn write_report(report: &CheckReport, json: bool, out: &mut dyn Write) -> Result<(), Failure> {
    if json {
        let report = json!(report);
        return Ok(writeln!(out, "{report}")?);
    }
    writeln!(out, "node     {}", report.node_id)?;
    writeln!(out, "cluster  {}", report.cluster_id)?;
    writeln!(out, "log      term {}, index {}", report.last_log_term, report.last_log_index)?;
    writeln!(out, "applied  index {}", report.applied_index)?;
    write_members(&report.members, false, out)?;
    for finding in &report.findings {
        writeln!(out, "{} {}: {}", finding.severity.as_str(), finding.code, finding.message)?;
    }
    Ok(writeln!(out, "{}", if report.ok { "ok" } else { "damaged" })?)
}
