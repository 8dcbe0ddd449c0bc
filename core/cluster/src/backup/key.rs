//! Decides whether this node's key may be used in a folder of backups.
//!
//! A restore needs the key of the newest backups, and those replace the older ones. So one voter
//! with a wrong key must not write: it would make the cluster's own key useless.
//!
//! | the newest backup | this node writes |
//! |---|---|
//! | has this node's key | always |
//! | is encrypted, and this node has no key | never |
//! | has another key, or none | if all voters with `backups` have its key, and no learner has another |
//! | does not exist | if most of them have it, or none has another |

use quorumlite_base::error::{Error, Result};
use quorumlite_base::role::Role;

use super::service::BackupService;
use super::writer::BackupWriter;
use quorumlite_archive::Catalog;

/// How the keys of the voters compare with this node's.
#[derive(Default)]
struct Voters {
    /// Includes those without the option `backups`, which are in no other field.
    total: usize,
    same: usize,
    different: Vec<String>,
    /// The voters that have not answered since this node started.
    unknown: Vec<String>,
    /// The other members that have another key. The second of two members does not vote.
    different_learners: Vec<String>,
}

impl Voters {
    async fn poll(backups: &BackupService) -> Voters {
        backups.peers.poll_membership().await;
        let members = backups.consensus.membership.members();
        let mut voters = Voters::default();
        let (voting, learners): (Vec<_>, Vec<_>) =
            members.into_iter().partition(|member| member.role == Role::Voter);
        for learner in learners {
            let options = backups.peers.options(&learner.node_id);
            if options.is_some_and(|options| options.has_backups())
                && !backups.shares_key_with(&learner.node_id)
            {
                voters.different_learners.push(learner.node_id);
            }
        }
        for voter in voting {
            voters.total += 1;
            match backups.peers.options(&voter.node_id) {
                None => voters.unknown.push(voter.node_id),
                Some(options) if !options.has_backups() => {}
                Some(_) if backups.shares_key_with(&voter.node_id) => voters.same += 1,
                Some(_) => voters.different.push(voter.node_id),
            }
        }
        voters
    }

    fn allow_new_key(&self) -> bool {
        self.different.is_empty() && self.unknown.is_empty() && self.different_learners.is_empty()
    }

    fn allow_first_key(&self, is_closing: bool) -> bool {
        if self.different.is_empty() {
            // The others may have closed already, and then nobody else makes a backup.
            return is_closing || 2 * self.unknown.len() < self.total;
        }
        self.same > self.different.len() + self.unknown.len()
    }

    fn describe(&self) -> String {
        let different =
            self.different.iter().chain(&self.different_learners).map(|id| format!("{id} differs"));
        let unknown = self.unknown.iter().map(|id| format!("{id} has not answered"));
        different.chain(unknown).collect::<Vec<_>>().join(", ")
    }
}

impl BackupWriter {
    /// Checks that this node may add to `catalog` and delete from it.
    ///
    /// # Errors
    /// `CONFIG_INVALID` if it may not; store errors.
    pub(super) async fn check_key(&self, catalog: &Catalog) -> Result<()> {
        let Some(problem) = self.key_problem(catalog).await? else { return Ok(()) };
        // The status shows how old the backups are.
        self.backups.progress.lock().set_from(catalog);
        Err(Error::invalid(problem))
    }

    async fn key_problem(&self, catalog: &Catalog) -> Result<Option<String>> {
        let me = self.backups.replica.node_id();
        let has_same_key = self.archive.has_key_of(catalog).await?;
        if has_same_key == Some(true) {
            return Ok(None);
        }
        let is_first = has_same_key.is_none();
        if !is_first && self.options.key.is_none() {
            return Ok(Some(format!(
                "the backups are encrypted and {me} has no backup key, so nothing is backed up: \
                 restart {me} with the key. To stop encrypting, give all voters another url"
            )));
        }
        let voters = Voters::poll(&self.backups).await;
        let is_closing = self.backups.closing.ended();
        if voters.allow_new_key() || is_first && voters.allow_first_key(is_closing) {
            return Ok(None);
        }
        Ok(Some(format!(
            "the backup key of {me} is not known to be the cluster's ({}), so nothing is backed \
             up: transfer the leadership to another voter, and give all members the same key",
            voters.describe()
        )))
    }
}
