//! [`recover_lost_quorum`]: makes one data directory the start of a new cluster.
//!
//! It writes a new cluster ID and a marker, appends a membership of one, and then removes the
//! marker. At no point can the node be mistaken for a member of the old cluster.

use std::path::Path;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_log::{Log, LogOptions};
use quorumlite_pages::store::file_index;
use quorumlite_pages::{MAIN, Places};
use quorumlite_system::Database;

use crate::archive::TimelineFile;
use crate::consensus::MemberInfo;
use crate::consensus::integrity::{history, repair, startup_check};
use crate::directory::{DataDirectory, StoredIdentity, hex};
use crate::random::random_id;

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

/// See `quorumlite::recover_lost_quorum`.
pub fn recover_lost_quorum(path: impl AsRef<Path>) -> Result<Recovery> {
    let directory = DataDirectory::open_existing(path.as_ref())?;
    let path = directory.path();
    let Some(identity) = directory.identity()? else { return Err(nothing_to_recover(path)) };
    quorumlite_sqlite::initialize()?;
    let (database, writer) = Database::open(path)?;
    let (applied, owner, catalog) = (writer.applied().clone(), writer.owner(), writer.catalog()?);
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
    let summary = repair::summarize(&log, Some(&applied));
    let never_joined = summary.members.is_empty().then(|| nothing_to_recover(path));
    if let Some(problem) = summary.problems.into_iter().next().or(never_joined) {
        return Err(refuse(problem));
    }
    let me = &identity.node_id;
    let last_log_index = summary.last.map_or(0, |last| last.index);
    let (places, last) = (Places::load(path).map_err(refuse)?, last_log_index.max(applied.index()));
    // A log that ends before the catalog is purged below, and can then no longer complete a file.
    let needed = |index| (last_log_index < last).then_some(index);
    let known = catalog.into_iter().map(|(name, state)| (name, needed(state.index)));
    let new = summary.renewed.into_keys().chain([MAIN.to_owned()]).map(|name| (name, None));
    let fits = |name: &str, first| (first..=Some(last)).contains(&file_index(&places, name));
    if let Some((name, _)) = known.chain(new).find(|(name, first)| !fits(name, *first)) {
        let message = format!(
            "the node was still catching up, and {} does not match its log. Recover another \
             directory, or load that file into a new cluster",
            places.paths(&name).database.display()
        );
        return Err(refuse(Error::new(ErrorCode::ConfigRecovery, message)));
    }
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
    repair::become_only_member(&log, &applied, me, info)?;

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

fn nothing_to_recover(path: &Path) -> Error {
    let message = format!(
        "{} does not belong to a cluster member: its node never finished starting or joining, so \
         there is nothing to recover",
        path.display()
    );
    Error::new(ErrorCode::ConfigRecovery, message)
}
