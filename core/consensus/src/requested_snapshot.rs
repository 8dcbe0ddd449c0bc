//! Snapshot transfers outside Raft: a paused node requests pages from a donor.
//!
//! The node installs the image only after Raft has delivered the image's last entry. The log thus
//! still continues the database, and any later Raft snapshot is newer than the image.

use std::time::Duration;

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::env::simulation::{Observed, observe};
use quorumlite_base::error::{Error, Result};
use quorumlite_transport::{CallError, Lane};

use crate::proto::{Method, PagesRequest};
use crate::snapshot::data::{Snapshot, SnapshotData};
use crate::snapshot::io::not_ready;
use crate::snapshot::live_database::LiveDatabase;
use crate::snapshot::retention::LogRetention;
use crate::snapshot::send::send;
use crate::{Consensus, MemberEntry, codec, types};
use quorumlite_base::random::random_u64;

/// A log that does not advance for this long may need a Raft snapshot, which takes precedence.
const LOG_STALL: Duration = Duration::from_secs(2);

impl Consensus {
    /// Replaces the database with that of `donor`, which has applied `donor_index`.
    /// Gives up if `abandoned` completes before the installation.
    pub async fn take_pages(
        &self,
        donor: &MemberEntry,
        donor_index: u64,

        abandoned: impl Future<Output = Error>,
    ) -> Result<()> {
        let request = PagesRequest {
            node_id: self.node_id().to_owned(),
            transfer: random_u64()?,
            // The next entry may be the one that this replica cannot apply.
            min_index: donor_index.min(self.database.applied_index() + 1),
        };
        let incoming = &self.service.incoming;
        let fetch = async {
            self.wait_delivered(donor_index).await?;
            let mut received = incoming.accept_requested(request.transfer);
            let address = self.membership.address_of(donor);
            let id = Some(donor.node_id.as_str());
            let method = Method::RequestPages as u32;
            let body = codec::encode(&request);
            let client = &self.leadership.client;
            let sent = client.call(&address, id, Lane::Control, method, body, env::FOREVER).await;
            sent.map_err(CallError::into_error)?;
            received.try_recv().map_err(|_| not_ready("the source member sent no snapshot"))
        };
        let fetched = tokio::select! {
            biased;
            error = abandoned => Err(error),
            fetched = fetch => fetched,
        };
        incoming.abort(request.transfer).await;
        let fetched = fetched?;
        incoming.fetch_databases(self.store(), &fetched, &self.other_sources()).await?;
        let Snapshot { meta, snapshot } = fetched;
        let last = codec::present(meta.last_log_id, "a snapshot")?;
        self.wait_delivered(last.index).await?;
        if self.log.term_at(last.index).is_some_and(|term| term != types::term_of(&last)) {
            return Err(not_ready("the source member's history differs from this node's log"));
        }
        observe(|| Observed::Installing { index: last.index });
        self.apply.install(snapshot.into_file(incoming.dir()).await?).await?;
        incoming.remove_seed();
        self.transfers().install(&self.raft.node_id);
        Ok(())
    }

    /// Waits until Raft has passed the committed entry `index` to the state machine.
    async fn wait_delivered(&self, index: u64) -> Result<()> {
        let mut queued = self.apply.queued_index();
        while self.database.applied_index().max(*queued.borrow_and_update()) < index {
            if !matches!(env::timeout(LOG_STALL, queued.changed()).await, Ok(Ok(()))) {
                return Err(not_ready("this node's log has not caught up with the source member"));
            }
        }
        Ok(())
    }

    /// Sends this node's pages to the member that requests them, and returns when they have arrived.
    pub async fn donate_pages(&self, body: Bytes) -> Result<Bytes> {
        let request: PagesRequest = codec::decode(body, "a request for pages")?;
        let member = self.membership.others().find(|m| m.node_id == request.node_id);
        let member =
            member.ok_or_else(|| not_ready("the source member does not know this node"))?;
        // The receiver has its own log, so this node retains none for it.
        let mut live = LiveDatabase::new(self.database.clone(), LogRetention::default(), 0);
        live.request = Some(request);
        let meta = codec::snapshot_meta(&self.database.applied())?;
        let snapshot = Snapshot { meta, snapshot: SnapshotData::Live(live) };
        let address = self.membership.address_of(&member);
        let vote = self.raft.current_metrics().vote;
        let client = &self.leadership.client;
        let id = &member.node_id;
        let directory = member.info.directory;
        let sent = send(client, self.transfers(), &address, id, directory, &vote, snapshot).await;
        sent.map(|_| Bytes::new()).map_err(CallError::into_error)
    }
}
