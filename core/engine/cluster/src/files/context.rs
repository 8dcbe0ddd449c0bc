//! [`Context`]: what every part of this module needs from the rest of the node.

use std::sync::Arc;
use std::time::{Duration, Instant};

use prost::Message;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_consensus::MemberEntry;
use quorumlite_pages::store::{Store, Watch};
use quorumlite_transport::Lane;

use super::beginning::Beginning;
use crate::codec;
use crate::config::Config;
use crate::proto::Method;
use crate::replica::Replica;
use crate::routing::reads::Reads;

#[derive(Clone)]
pub(super) struct Context {
    pub(super) replica: Arc<Replica>,
    pub(super) store: Arc<Store>,
    reads: Arc<Reads>,
    /// The timeout of work that no connection has asked for.
    pub(super) timeout: Duration,
    pub(super) beginning: Beginning,
}

impl Context {
    pub(super) fn new(replica: &Arc<Replica>, reads: &Arc<Reads>, config: &Config) -> Context {
        Context {
            replica: replica.clone(),
            store: replica.store().clone(),
            reads: reads.clone(),
            timeout: config.timeout,
            beginning: Beginning::of(replica, config),
        }
    }

    /// The deadline of work that begins now, and that no connection has asked for.
    pub(super) fn deadline(&self) -> Instant {
        env::now() + self.timeout
    }

    /// Whether a changed file is judged as on a standalone node.
    pub(super) fn is_standalone(&self) -> bool {
        if self.store.undecided().watch() == Some(Watch::Return) && self.beginning.was_alone() {
            return self.beginning.accepts_changes();
        }
        self.replica.has_only_copy()
    }

    /// Waits until the files have everything that the cluster has committed so far.
    pub(super) async fn refresh(&self, deadline: Instant) -> Result<()> {
        self.reads.refresh_files(Consistency::Linearizable, deadline).await
    }

    /// Runs `work` on a blocking thread.
    pub(super) async fn on_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> Result<T> {
        self.replica.on_store(work).await
    }

    /// Returns `None` if `member` does not answer.
    pub(super) async fn ask_member<T: Message + Default>(
        &self,
        member: &MemberEntry,
        method: Method,
        request: &impl Message,
        timeout: Duration,
    ) -> Option<T> {
        let address = self.replica.consensus.membership.address_of(member);
        let node_id = Some(member.node_id.as_str());
        let body = codec::encode(request);
        let call =
            self.replica.client.call(&address, node_id, Lane::Bulk, method as u32, body, timeout);
        codec::decode(call.await.ok()?, "an answer about files").ok()
    }
}
