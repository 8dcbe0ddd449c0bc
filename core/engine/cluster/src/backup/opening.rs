//! Refuses to open a node whose backups cannot work, because it has the wrong key or a folder of its
//! own. A store that does not answer at once proves nothing, so the node opens, and the same checks
//! report later.

use quorumlite_archive::{Archive, Backups, StoredKey};
use quorumlite_base::boxed::boxed;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::role::Role;

use super::service::{BackupService, Destination, STORE_WAIT};
use super::sharing;
use super::timeline_file::TimelineFile;

impl BackupService {
    /// Runs `enter`, which takes the node into its cluster, and then checks the store. A takeover is
    /// not checked, because the application is already running.
    ///
    /// # Errors
    /// Those of `enter`; `CONFIG_BACKUPS`.
    pub async fn check_after(
        &self,
        enter: impl Future<Output = Result<()>>,
        destination: Option<&Destination>,
        is_takeover: bool,
    ) -> Result<()> {
        let is_checked = !is_takeover && !self.replica.is_dial_out();
        let Some((archive, options)) = destination.filter(|_| is_checked) else {
            return enter.await;
        };
        let is_new = self.consensus.is_fresh();
        // The other members look for the probe as soon as this one has joined.
        let publish = async {
            let is_reachable = self.replica.server.is_none()
                || promptly(boxed(sharing::publish_probe(self, archive))).await.is_some();
            Ok(is_reachable)
        };
        let (is_reachable, ()) = tokio::try_join!(publish, enter)?;
        if !is_reachable {
            return Ok(());
        }
        let key = boxed(self.check_key(archive, options));
        match tokio::try_join!(key, boxed(self.check_sharing(archive))) {
            Err(error) if is_new && self.is_needed_for_quorum() => {
                tracing::error!(%error, "this node cannot back up, but its cluster needs its vote");
                Ok(())
            }
            checked => checked.map(drop),
        }
    }

    /// Whether this node votes in a cluster that has data. If it has just joined, closing it could
    /// take the majority from members that had one without it.
    fn is_needed_for_quorum(&self) -> bool {
        let me = self.replica.node_id();
        let members = self.consensus.membership.members();
        let is_voter = members.iter().any(|m| m.node_id == me && m.role == Role::Voter);
        is_voter && !self.is_standalone() && self.consensus.store().bytes() > 0
    }

    async fn check_key(&self, archive: &Archive, options: &Backups) -> Result<()> {
        if options.allow_new_key {
            return Ok(());
        }
        let newest = promptly(async {
            let dir = self.replica.identity.path()?;
            let cluster = self.replica.identity.cluster_hex();
            let file = self.run_blocking(move || TimelineFile::load(&dir, cluster)).await?;
            let timeline = if self.is_standalone() { file.timeline() } else { &file.cluster };
            archive.newest_key(timeline, &archive.bases(timeline).await?).await
        });
        let Some(newest) = newest.await else { return Ok(()) };
        // A member may not have applied the last rotation yet.
        if !self.is_standalone() && matches!(newest, Some(StoredKey::Known(_))) {
            return Ok(());
        }
        let rotation = self.consensus.system_database().key_rotation();
        self.required_key(&archive.keys, newest, rotation.as_ref()).transpose().map(drop)
    }

    async fn check_sharing(&self, archive: &Archive) -> Result<()> {
        if self.is_standalone() {
            return Ok(());
        }
        let voters = promptly(async {
            self.peers.poll_all().await;
            sharing::compare(self, archive).await
        });
        let refusal = voters.await.and_then(|voters| voters.refusal(self.replica.node_id()));
        refusal.map_or(Ok(()), Err)
    }
}

/// The result of `work`, unless the store fails or is slow.
async fn promptly<T>(work: impl Future<Output = Result<T>>) -> Option<T> {
    env::timeout(STORE_WAIT, work).await.ok()?.ok()
}
