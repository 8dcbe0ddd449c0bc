//! [`recover_lost_quorum`]: makes one data directory the start of a new cluster.
//!
//! It writes a new cluster ID and a marker, appends a membership of one, and then removes the
//! marker. At no point can the node be mistaken for a member of the old cluster.

use std::path::Path;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_log::{Log, LogOptions};
use quorumlite_pages::Places;
use quorumlite_pages::proto::State;
use quorumlite_pages::store::{
    check_file, file_index, find_unlogged_file, stored_synced_index, sync_file,
};
use quorumlite_system::{Catalog, Database};

use crate::backup::timeline_file::TimelineFile;
use crate::directory::{DataDirectory, StoredIdentity, hex};
use quorumlite_base::random::random_id;
use quorumlite_consensus::MemberInfo;
use quorumlite_consensus::integrity::offline::{self, LogSummary};
use quorumlite_consensus::integrity::{history, startup_check};

/// The result of recovering a lost quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recovery {
    /// The node's id, as before.
    pub node_id: String,
    /// The id of the new cluster, 32 hexadecimal digits.
    pub cluster_id: String,
    /// The index of the last entry that the new cluster inherits.
    pub last_log_index: u64,
    /// The members of the old cluster that are not in the new one.
    pub removed: Vec<String>,
}

quorumlite_base::serialize_fields!(Recovery: node_id, cluster_id, last_log_index, removed);

/// See `quorumlite::recover_lost_quorum`.
pub fn recover_lost_quorum(path: impl AsRef<Path>) -> Result<Recovery> {
    let directory = DataDirectory::open_existing(path.as_ref())?;
    let path = directory.path();
    let Some(identity) = directory.identity()? else { return Err(nothing_to_recover(path)) };
    quorumlite_sqlite::initialize()?;
    let (database, writer) = Database::open(path)?;
    let applied = writer.applied().clone();
    let owner = writer.owner();
    let catalog = writer.catalog()?;
    drop(writer);
    // The database must be durable before the log is purged.
    database.flush()?;
    database.close();
    let options = LogOptions { owner: Some(identity.directory_id), ..Default::default() };
    let log = Log::open(&path.join("log"), options)?;
    let refuse = |e: Error| {
        // Do not mark the log as cleanly closed.
        log.set_failed(&std::io::Error::other(e.clone()));
        e
    };
    startup_check::check_owners(identity.directory_id, &log, owner, &applied).map_err(refuse)?;
    let summary = offline::summarize(&log, Some(&applied));
    let never_joined = summary.members.is_empty().then(|| nothing_to_recover(path));
    if let Some(problem) = summary.problems.first().cloned().or(never_joined) {
        return Err(refuse(problem));
    }
    let me = &identity.node_id;
    let last_log_index = summary.last.map_or(0, |last| last.index);
    prepare_files(path, &catalog, applied.index(), &summary).map_err(refuse)?;
    let listed = summary.members.iter().find(|m| m.node_id == *me);
    let info = MemberInfo {
        address: listed.map(|m| m.info.address.clone()).unwrap_or_default(),
        directory: Some(identity.directory_id),
        failure_domain: listed.map(|m| m.info.failure_domain.clone()).unwrap_or_default(),
        voter_policy: summary.members.iter().find_map(|m| m.info.voter_policy),
        ..Default::default()
    };

    // Change the cluster ID first: a log in which this node is the only member must never reach the
    // old members under the old ID. The flag keeps the node from opening in between.
    let cluster = match identity.cluster_id {
        Some(begun) if identity.recovering => begun,
        Some(old) => TimelineFile::continue_after_recovery(&directory, &old, last_log_index)?,
        None => random_id()?,
    };
    let begun = StoredIdentity {
        cluster_id: Some(cluster),
        // The old cluster may still claim this node, which must not block writes.
        is_bootstrap_node: false,
        recovering: true,
        ..identity.clone()
    };
    directory.save_identity(&begun)?;
    offline::become_only_member(&log, &applied, me, info)?;

    log.close().map_err(|e| log.error().unwrap_or_else(|| Error::closed().with_source(e)))?;
    history::remove_divergence_marker(path)?;
    directory.save_identity(&StoredIdentity { recovering: false, ..begun })?;
    Ok(Recovery {
        node_id: me.clone(),
        cluster_id: hex(&cluster),
        last_log_index,
        removed: summary.members.into_iter().map(|m| m.node_id).filter(|id| id != me).collect(),
    })
}

/// Checks that the files in `dir` agree with `log`, and with the `catalog` at the index `applied`.
/// Makes them durable, since no other node can supply their commits any more.
///
/// The new cluster has only this directory's history. So every file must meet two rules:
///
/// 1. It has no commit after the end of that history, because new entries will take those indexes.
/// 2. It has every commit up to the catalog's state, or the log can supply the missing ones.
fn prepare_files(dir: &Path, catalog: &Catalog, applied: u64, log: &LogSummary) -> Result<()> {
    let places = Places::load(dir)?;
    let logged = log.last.map_or(0, |last| last.index);
    let history_end = logged.max(applied);
    // A log that ends before the catalog will be purged, and can then no longer complete a file.
    let keeps_log = logged >= applied;
    let listed = catalog.iter().map(|(name, state)| (name, Some(state)));
    // The log creates or replaces these, so only the first rule concerns them.
    let renewed = log.renewed.keys().map(|name| (name, None));
    let mut known = Vec::new();
    for (name, listed_state) in listed.chain(renewed) {
        let refusal =
            || mismatch(&places.paths(name).database, "load that file into a new cluster");
        let found = file_index(&places, name);
        if found.is_some_and(|index| index > history_end) {
            return Err(refusal());
        }
        if let Some(state) = listed_state {
            let has_all_commits = found.is_some_and(|index| index >= state.index);
            let can_complete =
                has_all_commits || (keeps_log && can_replay_onto(&places, name, found, state, log));
            if !can_complete {
                return Err(refusal());
            }
        }
        if found.is_some() {
            sync_file(&places, name)?;
        }
        known.push(name.as_str());
    }
    if let Some(file) = find_unlogged_file(&places, &known, history_end)? {
        let advice = "move that file and its -wal file away, recover again, and then load it. The \
                      log has lost the creation of this database";
        return Err(mismatch(&file, advice));
    }
    Ok(())
}

/// Whether `log` can supply the commits that the file of `name` may lack. The catalog has `state`
/// for it. `found` is the earlier index at which the file is, if it says so.
fn can_replay_onto(
    places: &Places,
    name: &str,
    found: Option<u64>,
    state: &State,
    log: &LogSummary,
) -> bool {
    let synced = stored_synced_index(places.dir());
    if log.renewed.get(name).is_some_and(|index| *index > synced) {
        // The next start builds the file from the log alone.
        return true;
    }
    if found.is_some() {
        // A start since the power cut may have purged a short log.
        let purged = log.purged.map_or(0, |purged| purged.index);
        return state.index > purged;
    }
    let is_known = |checksum| checksum == state.checksum || log.checksums.contains(&checksum);
    // A file that the operator has moved away does not keep the other databases from being
    // recovered.
    !places.paths(name).database.exists() || check_file(places, name, is_known).is_ok()
}

fn mismatch(file: &Path, advice: &str) -> Error {
    let message = format!(
        "the node was still catching up, and {} does not match its log. Recover another \
         directory, or {advice}",
        file.display()
    );
    Error::new(ErrorCode::ConfigRecovery, message)
}

fn nothing_to_recover(path: &Path) -> Error {
    let message = format!(
        "{} does not belong to a cluster member: its node never finished starting or joining, so \
         there is nothing to recover",
        path.display()
    );
    Error::new(ErrorCode::ConfigRecovery, message)
}
