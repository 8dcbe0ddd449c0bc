//! Appends commits of pages. They always apply, so the leader must decide before it appends.

use openraft::impls::ProgressResponder;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, Result};
use quorumlite_pages::proto::{Change, Changes};

use super::propose::proposer::not_written;
use super::read_leases::Commit;
use super::types::{TypeConfig, log_id};
use super::{Consensus, codec};

impl Consensus {
    /// Appends `changes` if this node still leads in `term`, and waits until it has applied them. They
    /// need `bytes` of disk space, and unless the database `grows` they are accepted on a full disk too.
    ///
    /// # Errors
    /// `SQLITE_FULL`, `NOT_LEADER`, or one whose effect is unknown.
    pub(crate) async fn append_changes(
        &self,
        term: u64,
        changes: Vec<Change>,
        (bytes, grows): (u64, bool),
    ) -> Result<Commit> {
        self.proposer.space.admit(&self.database, || grows, bytes)?;
        let timestamp_us = self.clock.stamp_us(self.database.applied().timestamp_us);
        let (entry, begun) =
            (codec::changes_to_entry(&Changes { timestamp_us, changes }), env::now());
        let (responder, result) = ProgressResponder::<TypeConfig, _>::complete_only();
        let lost = || Error::closed().with_effect(Effect::Unknown);
        let appended = async {
            let write = self.raft.write(entry).with_leader(log_id(term, 0).leader_id);
            write.responder(responder).await.map_err(|_| lost())?;
            let index =
                result.await.map_err(|_| lost())?.map_err(|e| not_written(&e))?.log_id.index;
            // The entry is answered at once while applying is paused.
            self.apply.applied().wait_for(|applied| *applied >= index).await.map_err(|_| lost())?;
            Ok(Commit { term, index, took: Some(env::since(begun)) })
        };
        let appended = appended.await;
        self.proposer.space.answered(bytes);
        appended
    }
}
