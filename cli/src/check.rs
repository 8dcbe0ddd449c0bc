//! `quorumlite check`.

use std::io::Write;
use std::path::Path;

use quorumlite::{CheckReport, Error, ErrorKind, Severity};
use serde_json::json;

use crate::failure::{DAMAGED, Failure};
use crate::generated;
use crate::overview::write_members;
use crate::shell::output::Output;

/// Checks the directory `dir` and prints the report.
pub fn check(dir: &Path, json: bool) -> Result<(), Failure> {
    let report = quorumlite::check(dir)?;
    let mut out = Output::standard();
    write_report(&report, json, &mut out)?;
    out.flush()?;
    if report.ok { Ok(()) } else { Err(Failure::Ended(DAMAGED)) }
}

/// Fails if the report has errors other than the `expected` codes.
///
/// # Errors
/// `Corruption`, with the code of the first of them.
pub fn refuse_damage(report: &CheckReport, expected: &[&str]) -> Result<(), Error> {
    let errors = report.findings.iter().filter(|finding| finding.severity == Severity::Error);
    let errors: Vec<_> =
        errors.filter(|finding| !expected.contains(&finding.code.as_str())).collect();
    let Some(first) = errors.first() else { return Ok(()) };
    let messages: Vec<&str> = errors.iter().map(|finding| finding.message.as_str()).collect();
    Err(Error::new(ErrorKind::Corruption, first.code.clone(), messages.join("; ")))
}

/// Writes `report` in lines, or as JSON.
pub fn write_report(report: &CheckReport, json: bool, out: &mut dyn Write) -> Result<(), Failure> {
    if json {
        let report = json!(generated::CheckReport::from(report.clone()));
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
