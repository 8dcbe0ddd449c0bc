//! [`DeviceAccess`]: checks the tokens of the devices that dial this member, for as long as they
//! stay.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_base::token::Device;
use quorumlite_system::tokens::{self, StoredToken};
use quorumlite_transport::{Credential, Local};
use tokio::sync::oneshot;

use super::authorize::authorize;
use crate::proto::Method;
use crate::replica::Replica;
use quorumlite_consensus::not_ready;

/// A further connection with the same token closes the oldest, which a network change may have
/// left.
const MAX_CONNECTIONS: usize = 8;
/// The client IDs that a device may use in one [`CLIENT_WINDOW`]. Each takes a place in the
/// deduplication table, from which a flood would evict other clients while they retry.
const MAX_CLIENTS: usize = 128;
const CLIENT_WINDOW: Duration = Duration::from_secs(60);
/// Expiry is checked at least this often, because the wall clock may jump.
const EXPIRY_CHECK: Duration = Duration::from_secs(60);

/// How long the system database may take to reach the state of the files.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct DeviceAccess {
    replica: Arc<Replica>,
    /// By device ID, oldest first. Dropping a sender closes its connection.
    connections: Mutex<BTreeMap<u64, Vec<oneshot::Sender<()>>>>,
    clients: Mutex<RecentClients>,
}

struct RecentClients {
    since: Instant,
    by_device: BTreeMap<u64, BTreeSet<u128>>,
}

impl DeviceAccess {
    pub(crate) fn new(replica: &Arc<Replica>) -> Arc<DeviceAccess> {
        let clients = Mutex::new(RecentClients { since: env::now(), by_device: BTreeMap::new() });
        Arc::new(DeviceAccess { replica: replica.clone(), connections: Mutex::default(), clients })
    }

    /// # Errors
    /// `FORBIDDEN_TOKEN`, `FORBIDDEN_CLUSTER`, or `Unavailable` if this member cannot know the token yet.
    pub(crate) fn authenticate(&self, credential: &Credential) -> Result<Device> {
        if self.replica.identity.cluster_id().is_some_and(|id| credential.cluster_id != id) {
            let message = "the token is for another cluster: check the addresses in join. If the \
                           cluster was recovered or restored, sign out, and use a new token";
            return Err(Error::new(ErrorCode::ForbiddenCluster, message));
        }
        // A restarted member may also have yet to replay a revocation.
        if self.replica.consensus.system_database().applied_index() < credential.index
            || self.replica.is_behind()
        {
            let message = "the member is too far behind to check the token; try again";
            return Err(Error::new(ErrorCode::NotReady, message));
        }
        let name = credential.name.clone();
        let key_hash = credential.key_hash();
        Ok(Device { id: self.token(&name, &key_hash)?.device_id, name, key_hash })
    }

    /// Returns the body to handle in place of `body`, if `device` may make this request now.
    pub(crate) fn authorize(&self, device: &Device, method: u32, body: Bytes) -> Result<Bytes> {
        let token = self.token(&device.name, &device.key_hash)?;
        authorize(device, &token, method, body, &|client| self.count_client(device, client))
    }

    /// Checks a request again once its answer is ready. That must have nothing that was written
    /// after the token was revoked, or after its database was dropped and another one got the name.
    pub(crate) async fn confirm(&self, device: &Device, method: Method, body: Bytes) -> Result<()> {
        if method == Method::FetchDatabase {
            let index = self.replica.memory().visible_index.load(Ordering::SeqCst);
            let applied = self.replica.wait_applied(index, env::now() + CONFIRM_TIMEOUT).await;
            applied.map_err(|_| not_ready("the member is still applying its log"))?;
        }
        self.authorize(device, method as u32, body).map(drop)
    }

    /// Registers a connection. The future completes when it must close, and does not keep the node
    /// alive.
    pub(crate) fn ended(self: &Arc<Self>, device: Device) -> impl Future<Output = ()> + use<> {
        let mut evicted = self.register(&device);
        let access = Arc::downgrade(self);
        let mut changes = self.replica.consensus.system_database().watch_tokens();
        async move {
            while let Some(left) = access.upgrade().and_then(|access| access.time_left(&device)) {
                tokio::select! {
                    _ = &mut evicted => return,
                    changed = changes.changed() => if changed.is_err() { return },
                    () = env::sleep(left.min(env::coalesced_delay(EXPIRY_CHECK))) => {}
                }
            }
        }
    }

    fn register(&self, device: &Device) -> oneshot::Receiver<()> {
        let mut connections = self.connections.lock();
        connections.retain(|_, open| {
            open.retain(|connection| !connection.is_closed());
            !open.is_empty()
        });
        let open = connections.entry(device.id).or_default();
        let (connection, evicted) = oneshot::channel();
        if open.len() == MAX_CONNECTIONS {
            open.remove(0);
        }
        open.push(connection);
        evicted
    }

    fn count_client(&self, device: &Device, client: u128) -> Result<()> {
        let mut recent = self.clients.lock();
        if env::since(recent.since) >= CLIENT_WINDOW {
            *recent = RecentClients { since: env::now(), by_device: BTreeMap::new() };
        }
        let clients = recent.by_device.entry(device.id).or_default();
        if clients.len() == MAX_CLIENTS && !clients.contains(&client) {
            let message = format!(
                "more than {MAX_CLIENTS} processes have written with this token in a minute; try \
                 again later"
            );
            return Err(Error::new(ErrorCode::BusyLimit, message));
        }
        clients.insert(client);
        Ok(())
    }

    /// `None` if the token is no longer valid.
    fn time_left(&self, device: &Device) -> Option<Duration> {
        let end = self.token(&device.name, &device.key_hash).ok()?.expires_us.unwrap_or(i64::MAX);
        Some(Duration::from_micros(
            end.saturating_sub(self.replica.consensus.log_time_us()).max(1).cast_unsigned(),
        ))
    }

    fn token(&self, name: &str, key_hash: &[u8]) -> Result<StoredToken> {
        let all = self.replica.consensus.system_database().watch_tokens();
        let now_us = self.replica.consensus.log_time_us();
        tokens::valid(all.borrow().get(name), key_hash, now_us).cloned()
    }
}
