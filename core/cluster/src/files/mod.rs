//! Keeps the application's files and the log in agreement, whatever other programs do to them.
//!
//! A connection that opens a file, or one of the regular [`checks`], finds that it differs from the log.
//! [`reconcile`] then asks the [`rules`], and either [commits](adopter) the change or [`repair`]s the file.
//! [`new_places`] adopts the files with which a cluster starts.

mod adopter;
mod checks;
mod disputes;
mod new_places;
mod reconcile;
mod repair;
mod rules;
mod scrub;
mod sources;
mod status;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use prost::Message;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_pages::proto::{Access, Opened};
use quorumlite_pages::store::{Found, Store};
use quorumlite_transport::Lane;
use tokio::sync::RwLock;

use self::new_places::NewPlaces;
use crate::codec;
use crate::commit::gates::Gates;
use crate::config::Config;
use crate::databases::Databases;
use crate::proto::Method;
use quorumlite_consensus::MemberEntry;

const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// How long the only copy of a database is tried again after the file system has reported an error.
const DISK_ERROR_TIME: Duration = Duration::from_secs(1);

/// The state of this module.
#[derive(Default)]
pub(crate) struct Files {
    /// Only one task at a time acts on the file of a database.
    gates: Gates,
    /// Is read-locked while a change to a file is being committed.
    committing: RwLock<()>,
    /// The SQLite files in the places that were not replicated at the last search.
    unreplicated: Mutex<BTreeSet<String>>,
    new_places: NewPlaces,
}

impl Files {
    pub(crate) fn new(config: &Config) -> Files {
        let mut files = Files::default();
        files.new_places.initial_members = BTreeSet::from_iter(&config.peers).len();
        files
    }
}

impl Databases {
    /// Makes the file of `name` readable. Returns `None` if it is only to be read, and is not replicated.
    ///
    /// # Errors
    /// `CORRUPTION_PAGES` if no node has a sound copy; why it could not be adopted or repaired in time.
    pub(crate) async fn open(
        self: &Arc<Self>,
        name: &str,
        access: Access,
        deadline: Instant,
    ) -> Result<Option<Opened>> {
        let mut failing_since = None;
        loop {
            if let Ok(Found::Ready(opened)) = self.inspect(name).await {
                if opened.id == 0 && self.describe_dispute(name).is_some() {
                    // The user may just have chosen.
                    self.refresh(Consistency::Linearizable, deadline).await?;
                    self.exchange_disputes().await?;
                    let Some(reason) = self.describe_dispute(name) else { continue };
                    return Err(Error::new(ErrorCode::ConfigDatabases, reason));
                }
                return Ok(Some(opened));
            }
            let owned = name.to_owned();
            // A dial-out replica may be offline, and so cannot wait until it has caught up.
            let is_dial_out = self.replica.is_dial_out();
            let open_as_applied =
                move |store: &Store| match store.replicas().open_during_fetch(&owned) {
                    None if is_dial_out => store.replicas().open_before_creation(&owned),
                    opened => opened,
                };
            if let Some(opened) = self.on_store(open_as_applied).await? {
                return Ok(Some(opened));
            }
            match self.reconcile(name, Some(access), deadline).await {
                Ok(true) if env::now() < deadline + self.timeout => {}
                Ok(true) => return Err(quorumlite_pages::Error::Locked.into()),
                Ok(false) if access == Access::Read => {
                    if !self.replica.has_only_copy() {
                        self.store.written().report_read(name);
                    }
                    return Ok(None);
                }
                // After a takeover, `run` may have yet to tell this node about its command.
                Ok(false) if !self.knows_supervisors.is_cancelled() && env::now() < deadline => {
                    env::sleep(RETRY_INTERVAL).await
                }
                Ok(false) => return Err(self.not_replicated(name)),
                // No other node can take over, and the caller may have no deadline.
                Err(e)
                    if is_disk_error(&e)
                        && self.replica.has_only_copy()
                        && env::since(*failing_since.get_or_insert_with(env::now))
                            >= DISK_ERROR_TIME =>
                {
                    return Err(e.with_retryable(false));
                }
                Err(e)
                    if e.retryable()
                        && !matches!(e.code(), ErrorCode::OutOfResources | ErrorCode::Offline)
                        && env::now() < deadline =>
                {
                    env::sleep(RETRY_INTERVAL).await
                }
                Err(e) => return Err(e),
            }
        }
    }

    async fn inspect(&self, name: &str) -> Result<Found> {
        let name = name.to_owned();
        self.on_store(move |store| store.inspect(&name)).await?
    }

    pub(crate) async fn on_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> Result<T> {
        let store = self.store.clone();
        blocking(move || Ok(work(&store))).await
    }

    /// Returns `None` if `member` does not answer.
    async fn ask_member<T: Message + Default>(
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

    fn not_replicated(&self, name: &str) -> Error {
        let places = self.store.places();
        let message = format!(
            "{} is not replicated, and no command of `quorumlite run` is running here. To replicate the \
             files of this machine, run: {}",
            places.paths(name).database.display(),
            places.adopt_command()
        );
        Error::new(ErrorCode::ConfigDatabases, message)
    }
}

/// Whether the file system has refused an operation. A file that is locked or being copied has no such cause.
fn is_disk_error(error: &Error) -> bool {
    error.code() == ErrorCode::DatabaseUnavailable && std::error::Error::source(error).is_some()
}
