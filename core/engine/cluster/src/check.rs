//! [`check`]: offline verification of a data directory.

use std::path::Path;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::status::Member;
use quorumlite_log::Log;
use quorumlite_pages::Places;
use quorumlite_pages::store::{check_file, stored_synced_index};
use quorumlite_system::{Applied, Catalog, check_database};

use crate::directory::REJOIN_MARKER;
use crate::{DataDirectory, StoredIdentity};
use quorumlite_consensus::integrity::offline::{self, LogSummary};
use quorumlite_consensus::integrity::{history, startup_check};

/// The severity of a [`Finding`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Severity {
    /// Data is damaged or missing: follow the advice.
    Error,
    /// Information; nothing is damaged.
    Note,
}

quorumlite_base::enum_names!(Severity { Error = "error", Note = "note" });
quorumlite_base::serialize_names!(Severity);

/// One thing that [`check`] found.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// Whether this is damage or only a note.
    pub severity: Severity,
    /// A stable code, such as `CORRUPTION_LOG`.
    pub code: String,
    /// What was found, and what to do.
    pub message: String,
}

quorumlite_base::serialize_fields!(Finding: severity, code, message);

/// The result of [`check`]. Among a cluster's directories, the most recent has the highest
/// `last_log_term` and then the highest `last_log_index`. Recover a lost quorum from that one.
#[derive(Debug, Clone, PartialEq, Default)]
#[non_exhaustive]
pub struct CheckReport {
    /// Whether nothing is damaged: no finding is an error.
    pub ok: bool,
    /// The node's ID; empty if the directory has none.
    pub node_id: String,
    /// The cluster's id, 32 hexadecimal digits; empty before the node has joined one.
    pub cluster_id: String,
    /// The term of the last vote.
    pub term: u64,
    /// The term of the last entry in the log.
    pub last_log_term: u64,
    /// The index of the last entry in the log (0 if it is empty).
    pub last_log_index: u64,
    /// The last index that was purged from the log.
    pub purged_index: u64,
    /// The index up to which entries are applied to the database.
    pub applied_index: u64,
    /// The latest membership in the log or the database. The members are not contacted.
    pub members: Vec<Member>,
    /// The errors and notes; empty for a healthy directory.
    pub findings: Vec<Finding>,
}

quorumlite_base::serialize_fields!(CheckReport:
    ok, node_id, cluster_id, term, last_log_term, last_log_index, purged_index, applied_index,
    members, findings,
);

impl CheckReport {
    fn add(&mut self, severity: Severity, code: &str, message: &str) {
        self.findings.push(Finding {
            severity,
            code: code.to_owned(),
            message: message.to_owned(),
        });
    }

    fn error(&mut self, e: &Error) {
        self.add(Severity::Error, e.code().as_str(), e.message());
    }
}

/// See `quorumlite::check`.
pub fn check(path: impl AsRef<Path>) -> Result<CheckReport> {
    let path = path.as_ref();
    let directory = DataDirectory::open_existing(path)?;
    quorumlite_sqlite::initialize()?;
    let path = directory.path();
    let mut report = CheckReport::default();
    let identity = match directory.identity() {
        Ok(identity) => identity,
        Err(e) => {
            report.error(&e);
            None
        }
    };
    let database = check_database(path).inspect_err(|problem| report.error(problem)).ok();
    let applied = database.as_ref().map(|database| database.applied.clone()).unwrap_or_default();
    report.applied_index = applied.index();
    // An interrupted rejoin may have no log yet.
    let used = !path.join(REJOIN_MARKER).exists()
        && identity.as_ref().is_some_and(|identity| identity.cluster_id.is_some());
    let directory_id = identity.as_ref().map(|identity| identity.directory_id);
    match Log::open_read_only(&path.join("log"), directory_id) {
        Ok(_) if used && !Log::exists(&path.join("log"))? => report.error(&directory.lost_log()),
        Ok(log) => {
            let mut summary =
                offline::summarize(&log, database.as_ref().map(|database| &database.applied));
            if let Some(database) = &database {
                let check =
                    |id| startup_check::check_owners(id, &log, database.owner, &applied).err();
                summary.problems.extend(directory_id.and_then(check));
                summary.problems.extend(check_files(path, &database.catalog, &applied, &summary));
            }
            // The log is read-only, so closing cannot fail.
            let _ = log.close();
            add_log(&mut report, summary);
        }
        Err(e) => report.error(&e),
    }
    if let Err(e) = history::check_divergence_marker(path) {
        report.error(&e);
    }
    add_identity(&mut report, &directory, identity, &applied);
    report.ok = report.findings.iter().all(|finding| finding.severity != Severity::Error);
    Ok(report)
}

/// The problems of the files in `catalog`. Each must have a state that it or the log knows, unless
/// the next start builds it from the log alone, as it does with all databases that are not in
/// `catalog` yet.
fn check_files(dir: &Path, catalog: &Catalog, applied: &Applied, log: &LogSummary) -> Vec<Error> {
    let places = match Places::load(dir) {
        Ok(places) => places,
        Err(error) => return vec![error],
    };
    let synced = stored_synced_index(dir).min(applied.index());
    let kept = catalog
        .iter()
        .filter(|(name, _)| log.renewed.get(name).is_none_or(|index| *index <= synced));
    kept.filter_map(|(name, state)| {
        check_file(&places, name, |sum| sum == state.checksum || log.checksums.contains(&sum)).err()
    })
    .collect()
}

fn add_log(report: &mut CheckReport, log: LogSummary) {
    report.term = log.term;
    report.last_log_term = log.last.map_or(0, |last| last.term);
    report.last_log_index = log.last.map_or(0, |last| last.index);
    report.purged_index = log.purged.map_or(0, |purged| purged.index);
    report.members =
        log.members.into_iter().map(|m| Member::new(m.node_id, m.info.address, m.role)).collect();
    for problem in &log.problems {
        report.error(problem);
    }
}

fn add_identity(
    report: &mut CheckReport,
    directory: &DataDirectory,
    identity: Option<StoredIdentity>,
    applied: &Applied,
) {
    let Some(identity) = identity else {
        if report.findings.iter().any(|f| f.code == ErrorCode::CorruptionDirectory.as_str()) {
            return;
        }
        if report.term == 0 && applied.position.is_none() {
            let text = "the directory was never used: no node has finished its first start in it";
            report.add(Severity::Note, "NEVER_USED", text);
        } else {
            report.error(&directory.lost_identity());
        }
        return;
    };
    if identity.cluster_id.is_none() && !report.members.is_empty() {
        report.error(&startup_check::older_identity());
    }
    report.cluster_id = identity.cluster_id.as_ref().map(crate::hex).unwrap_or_default();
    if identity.recovering {
        let text = "recover_lost_quorum was interrupted: call it again";
        report.add(Severity::Error, ErrorCode::ConfigRecovery.as_str(), text);
    }
    let member = report.members.iter().any(|m| m.node_id == identity.node_id);
    let is_dial_out = directory.path().join(crate::directory::DIAL_OUT_MARKER).exists();
    if !member && !is_dial_out && !report.members.is_empty() {
        let text = "this node was removed from its cluster";
        report.add(Severity::Note, "REMOVED_MEMBER", text);
    }
    report.node_id = identity.node_id;
}
