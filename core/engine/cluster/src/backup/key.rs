//! Chooses the key with which this node writes backups, and rotates it.
//!
//! A restore needs the key of the newest backups, and those replace the older ones. So a node with a
//! wrong key must not write, even if all nodes have it: it would make the right key useless. Only a
//! rotation changes the key. It records the new key's fingerprint in the log.
//!
//! | the first row that applies | this node writes with |
//! |---|---|
//! | the newest backup is encrypted, and this node has no key | nothing |
//! | a rotation is recorded | that key, if it is its `key` or one of its `old_keys` |
//! | there is a backup | the key of the newest one, if it has that |
//! | there is none | its `key`, if most voters with `backups` have it, or none has another |

use std::time::Instant;

use quorumlite_archive::{Archive, Catalog, Keys, Name, StoredKey, fingerprint};
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::role::Role;
use quorumlite_system::Action;
use quorumlite_system::proto::KeyRotation;

use super::service::{BackupService, refusal};
use super::writer::{BackupWriter, ChosenKey};
use crate::routing::Caller;
use crate::writes::Writes;

const HOW_TO_ROTATE: &str = "call rotate_backup_key() or run `quorumlite rotate-backup-key DIR`";
const ALLOW_NEW_KEY: &str = "set allow_new_key or --backup-allow-new-key";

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
        Voters::last_known(backups)
    }

    fn last_known(backups: &BackupService) -> Voters {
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

    fn are_unanimous(&self) -> bool {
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
    /// Chooses the key with which this node adds to `timeline`, which `catalog` lists.
    ///
    /// # Errors
    /// `CONFIG_BACKUPS` if this node may neither add to it nor delete from it; store errors.
    pub(super) async fn choose_key(&mut self, timeline: &str, catalog: &Catalog) -> Result<()> {
        let newest = self.archive.newest_key(timeline, catalog).await?;
        let rotation = self.backups.consensus.system_database().key_rotation();
        let chosen = match self.backups.required_key(&self.archive.keys, newest, rotation.as_ref())
        {
            Some(required) => required,
            None => self.first_key().await,
        };
        self.backups.progress.lock().key_refusal = chosen.as_ref().err().cloned();
        // The status shows how old the backups are.
        let key = chosen.inspect_err(|_| self.backups.progress.lock().set_from(catalog))?;
        self.key = ChosenKey { key, rotation };
        Ok(())
    }

    /// Whether `base`, which has `key`, and the segments after it need no other key than the chosen
    /// one. After two rotations, a base may have that key although later segments do not.
    pub(super) fn is_since_rotation(&self, base: &Name, key: Option<&str>) -> bool {
        let rotated_at = self.key.rotation.as_ref().map_or(0, |rotation| rotation.index);
        key == self.key.key.as_deref() && base.to.index >= rotated_at
    }

    async fn first_key(&self) -> Result<Option<String>> {
        let voters = Voters::poll(&self.backups).await;
        if voters.allow_first_key(self.backups.closing.ended()) {
            return Ok(self.archive.keys.newest().map(str::to_owned));
        }
        Err(refusal(format!(
            "the backup key of {} is not known to be the cluster's ({}), so nothing is backed \
             up: transfer the leadership to another voter, and give all members the same key",
            self.backups.replica.node_id(),
            voters.describe()
        )))
    }

    /// The problem that all members have a new key which is not in use. Someone who believes that it
    /// is might destroy the old one.
    pub(super) fn unfinished_rotation(&self) -> Option<Error> {
        let is_old = !self.archive.keys.is_newest(self.key.key.as_deref());
        (is_old && Voters::last_known(&self.backups).are_unanimous()).then(|| {
            Error::invalid(format!(
                "all members have a new backup key, but the backups still use one of old_keys: \
                 {HOW_TO_ROTATE}"
            ))
        })
    }
}

impl BackupService {
    /// The one of `keys` that the `newest` backup or the last `rotation` requires, or why this node
    /// must not write. `None` if there is neither.
    pub(super) fn required_key(
        &self,
        keys: &Keys,
        newest: Option<StoredKey>,
        rotation: Option<&KeyRotation>,
    ) -> Option<Result<Option<String>>> {
        let me = self.replica.node_id();
        let wrong_key = |reason: &str| {
            refusal(format!(
                "{me} cannot back up, because its backup key {reason}. Start it with the right key. \
                 To change the key, give all members the new one as key and the current one in \
                 old_keys (or if that is lost, {ALLOW_NEW_KEY}), and {HOW_TO_ROTATE}"
            ))
        };
        Some(match (rotation, newest) {
            (_, Some(StoredKey::Unknown)) if keys.newest().is_none() => Err(refusal(format!(
                "{me} cannot back up, because the backups are encrypted and it has no backup key: \
                 start it with the key. To stop encrypting, give all voters another url"
            ))),
            (Some(rotation), _) => keys
                .all()
                .find(|key| fingerprint(*key) == rotation.fingerprint)
                .map(|key| key.map(str::to_owned))
                .ok_or_else(|| wrong_key("is not the one of the last rotation")),
            (None, Some(StoredKey::Known(key))) => Ok(key),
            (None, Some(StoredKey::Unknown)) => {
                Err(wrong_key("does not fit the newest full backup, or that is damaged"))
            }
            (None, Some(StoredKey::Unencrypted)) => Err(refusal(format!(
                "{me} cannot back up, because it has a backup key and the backups are not \
                 encrypted. To encrypt them, give all members the key, {ALLOW_NEW_KEY}, and \
                 {HOW_TO_ROTATE}"
            ))),
            (None, None) => return None,
        })
    }

    /// See `Node::rotate_backup_key`. Returns the log index of the rotation.
    pub async fn rotate_key(&self, writes: &Writes, deadline: Instant) -> Result<u64> {
        let checked = env::timeout_at(deadline, self.check_new_key()).await.map_err(|_| {
            let message = "the key was not rotated, because the members or the store of the backups \
                           did not answer in time: check them, and try again";
            Error::new(ErrorCode::Timeout, message)
        })?;
        let rotation = Action::RotateBackupKey(checked?);
        let results = writes.command(rotation, Caller::default(), deadline).await?;
        Ok(results.last().map_or(0, |result| result.index))
    }

    /// Returns the fingerprint of this node's key, if the cluster may rotate to it.
    async fn check_new_key(&self) -> Result<String> {
        let me = self.replica.node_id();
        let system = self.consensus.system_database();
        let Some((archive, options)) = self.destination.lock().clone() else {
            return Err(Error::invalid(format!(
                "{me} has no backups option: rotate the key on a running member that has the new one"
            )));
        };
        // After a rotation, this is also how a cluster stops encrypting.
        if options.key.is_none() && system.key_rotation().is_none() {
            return Err(Error::invalid(format!(
                "{me} has no backup key: first restart all members with the new one"
            )));
        }
        let voters = Voters::poll(self).await;
        if !voters.are_unanimous() {
            return Err(Error::invalid(format!(
                "not all members are known to have the backup key of {me} ({}): start them with \
                 it, or remove them from the cluster",
                voters.describe()
            )));
        }
        // Success would make someone who has forgotten the restarts believe in a new key.
        if self.is_in_use(&archive).await? {
            return Err(Error::invalid(format!(
                "the backups already use the key of {me}: to change it, first restart all members \
                 with the new one"
            )));
        }
        Ok(fingerprint(archive.keys.newest()))
    }

    async fn is_in_use(&self, archive: &Archive) -> Result<bool> {
        let keys = &archive.keys;
        if let Some(rotation) = self.consensus.system_database().key_rotation() {
            let mut forms = keys.all().filter(|key| keys.is_newest(*key));
            return Ok(forms.any(|key| fingerprint(key) == rotation.fingerprint));
        }
        let timeline = self.timeline();
        let newest = archive.newest_key(&timeline, &archive.bases(&timeline).await?).await?;
        Ok(matches!(newest, Some(StoredKey::Known(key)) if keys.is_newest(key.as_deref())))
    }
}
