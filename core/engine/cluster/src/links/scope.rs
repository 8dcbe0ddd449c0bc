//! [`Scope`]: limits a connection of another process to the first database that it chooses.
//!
//! A server may connect as root and then drop its privileges. Like the descriptor of a file, that
//! connection must not give access to anything else.

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_pages::proto::request::Call;
use quorumlite_pages::proto::{Change, Commit, Request};
use quorumlite_system::proto::Receipts;

use crate::codec;

#[derive(Default)]
pub(super) struct Scope {
    pub(super) database: Option<String>,
}

impl Scope {
    /// Checks `request`, and removes from it what only the node may commit.
    ///
    /// # Errors
    /// `CONFIG_PERMISSION` unless the connection may make `request`.
    pub(super) fn admit(&mut self, request: &mut Request) -> Result<()> {
        if let Some(name) = request.chosen_database()
            && self.database.get_or_insert_with(|| name.to_owned()) != name
        {
            return Err(denied("use a second database"));
        }
        if let Some(call) = &mut request.call {
            commits(call).try_for_each(remove_permissions)?;
        }
        let renames = |change: &Change| change.renamed_from.is_some();
        match &request.call {
            Some(
                Call::Load(_)
                | Call::Supervise(_)
                | Call::CompareFiles(_)
                | Call::AdoptFiles(_)
                | Call::RejectFiles(_),
            ) if self.database.is_some() => Err(denied("manage the node")),
            Some(call) if changes(call).any(renames) => Err(denied("rename a database")),
            _ => Ok(()),
        }
    }
}

/// All commits whose receipts the node may send to the leader for `call`.
fn commits(call: &mut Call) -> impl Iterator<Item = &mut Commit> {
    let (commit, grant) = match call {
        Call::Commit(commit) => (Some(commit), None),
        Call::Resume(resume) => (resume.commit.as_mut(), resume.grant.as_mut()),
        _ => (None, None),
    };
    let earlier = grant.into_iter().flat_map(|grant| &mut grant.local_commits);
    commit.into_iter().chain(earlier)
}

/// A permission can name any database or folder.
fn remove_permissions(commit: &mut Commit) -> Result<()> {
    let mut receipts: Receipts =
        codec::decode(commit.receipts.clone(), "the receipts of a commit")?;
    if !receipts.permissions.is_empty() {
        receipts.permissions.clear();
        commit.receipts = codec::encode(&receipts);
    }
    Ok(())
}

/// All changes that the node may commit for `call`.
pub(super) fn changes(call: &Call) -> impl Iterator<Item = &Change> {
    let (commit, grant) = match call {
        Call::Commit(commit) => (Some(commit), None),
        Call::Resume(resume) => (resume.commit.as_ref(), resume.grant.as_ref()),
        _ => (None, None),
    };
    let pending = grant.into_iter().flat_map(|grant| &grant.pending);
    commit.and_then(|commit| commit.change.as_ref()).into_iter().chain(pending)
}

pub(super) fn denied(action: &str) -> Error {
    let message = format!("this connection may not {action}: do that as the user of the node");
    Error::new(ErrorCode::ConfigPermission, message)
}
