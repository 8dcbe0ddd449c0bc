//! [`Images`]: serves the pages of the system database to other nodes.
//!
//! All transfers share one image. It delays flushes and the purging of the log, so it is released
//! as soon as none needs it. Only a member that makes progress keeps it for long. Any other
//! receiver then starts again with a new image, and keeps the pages that it has.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::random::random_u64;
use quorumlite_base::sync::Mutex;
use quorumlite_pages::page_checksum;
use quorumlite_pages::proto::{FetchRequest, FetchResponse, State};
use quorumlite_system::{Database, Image};
use tokio::sync::Semaphore;

use super::progress::Transfers;
use crate::errors::not_ready;

/// An image is released after this long without a request.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Only the running transfer of a member keeps an image for longer than this.
const MAX_AGE: Duration = Duration::from_secs(60);
/// The shortest time between two images, which each cost a flush.
const PIN_INTERVAL: Duration = Duration::from_millis(500);
/// The threads that read pages at once.
const READERS: u32 = 2;

/// The sender of a request for pages.
#[derive(Clone, Copy)]
pub enum Requester<'a> {
    /// The member with this name.
    Member(&'a str),
    /// A dial-out replica that has the cluster's credentials.
    DialOutReplica,
}

/// The image of one node's system database, while other nodes fetch it.
pub struct Images {
    database: Database,
    transfers: Arc<Transfers>,
    current: Arc<Mutex<Option<Pinned>>>,
    /// When the next image may be taken. It is locked while a transfer is given an image.
    next_pin: tokio::sync::Mutex<Instant>,
    readers: Semaphore,
}

struct Pinned {
    /// Names the image in requests. It is never 0.
    id: u64,
    image: Image,
    taken: Instant,
    expires: Instant,
    /// The members whose transfers of this image have begun and not ended.
    members: BTreeSet<String>,
    /// The number of such dial-out replicas.
    replicas: usize,
}

impl Pinned {
    fn new(id: u64, image: Image) -> Pinned {
        let taken = env::now();
        let expires = taken + IDLE_TIMEOUT;
        Pinned { id, image, taken, expires, members: BTreeSet::new(), replicas: 0 }
    }

    /// Postpones the expiry after `request` at `now`. A first request shows no progress: members
    /// that keep failing and starting again would keep the image for ever.
    fn renew(&mut self, request: &FetchRequest, requester: Requester<'_>, now: Instant) {
        let idle = now + IDLE_TIMEOUT;
        let wanted = match requester {
            Requester::Member(_) if request.snapshot != 0 => idle,
            _ => idle.min(self.taken + MAX_AGE),
        };
        self.expires = self.expires.max(wanted);
    }

    fn add(&mut self, requester: Requester<'_>) {
        match requester {
            Requester::Member(name) => _ = self.members.insert(name.to_owned()),
            Requester::DialOutReplica => self.replicas += 1,
        }
    }

    /// Ends the transfer of `requester`, and returns whether no other is left.
    fn remove(&mut self, requester: Requester<'_>) -> bool {
        match requester {
            Requester::Member(name) => _ = self.members.remove(name),
            Requester::DialOutReplica => self.replicas = self.replicas.saturating_sub(1),
        }
        self.members.is_empty() && self.replicas == 0
    }
}

/// Ends the transfer of a member when it is dropped.
pub(crate) struct TransferGuard<'a> {
    images: &'a Images,
    member: &'a str,
}

impl Drop for TransferGuard<'_> {
    fn drop(&mut self) {
        self.images.end_transfer_of(self.member);
    }
}

impl Images {
    pub(crate) fn new(database: Database, transfers: Arc<Transfers>) -> Images {
        Images {
            database,
            transfers,
            current: Arc::default(),
            next_pin: env::now().into(),
            readers: Semaphore::new(READERS as usize),
        }
    }

    /// Answers a `FetchSystemDatabase` request.
    ///
    /// # Errors
    /// `SNAPSHOT_REPLACED` if the transfer must start again. Any other failure is `NOT_READY`, so
    /// that the receiver does not mistake this node's damage or full disk for its own.
    pub async fn serve(
        &self,
        request: FetchRequest,
        requester: Requester<'_>,
    ) -> Result<FetchResponse> {
        let id = match request.snapshot {
            0 => self.begin(request.min_index, requester).await.map_err(for_receiver)?,
            id => id,
        };
        let _reader = self.readers.acquire().await;
        let image = self.renew(id, &request, requester).ok_or_else(released)?;
        let compared = blocking(move || Ok((compare(&image, &request)?, request))).await;
        let (response, request) = compared.map_err(|error| {
            self.current.lock().take_if(|pinned| pinned.id == id);
            for_receiver(error)
        })?;
        if response.is_last() {
            self.current.lock().take_if(|pinned| pinned.id == id && pinned.remove(requester));
        }
        if let Requester::Member(receiver) = requester {
            self.transfers.record_served(receiver, &request, &response);
        }
        Ok(FetchResponse { snapshot: id, ..response })
    }

    /// For as long as this node waits for `member` to install a snapshot. If that fails, the image
    /// need not expire first.
    pub(crate) fn guard_transfer<'a>(&'a self, member: &'a str) -> TransferGuard<'a> {
        TransferGuard { images: self, member }
    }

    /// Begins a transfer of an image that includes `min_index`, and returns the ID of that.
    async fn begin(&self, min_index: u64, requester: Requester<'_>) -> Result<u64> {
        let mut next_pin = self.next_pin.lock().await;
        if let Requester::Member(member) = requester {
            // A member has one transfer at a time.
            self.end_transfer_of(member);
        }
        if let Some(id) = self.share_or_release(min_index, requester, env::now())? {
            return Ok(id);
        }
        env::sleep_until(*next_pin).await;
        // While a read of the old image is running, the database would return that again.
        drop(self.readers.acquire_many(READERS).await);
        let database = self.database.clone();
        let image = blocking(move || database.image()).await;
        *next_pin = env::now() + PIN_INTERVAL;
        let image = image?;
        if image.applied().index() < min_index {
            return Err(not_ready("a backup or a check still uses an older snapshot"));
        }
        let id = random_u64()?.max(1);
        let mut pinned = Pinned::new(id, image);
        pinned.add(requester);
        *self.current.lock() = Some(pinned);
        env::spawn(release_when_expired(Arc::downgrade(&self.current), id));
        Ok(id)
    }

    /// Adds a transfer to the current image if that is recent enough, and otherwise releases it.
    /// A dial-out replica must wait instead of restarting the transfer of a member.
    fn share_or_release(
        &self,
        min_index: u64,
        requester: Requester<'_>,
        now: Instant,
    ) -> Result<Option<u64>> {
        let mut current = self.current.lock();
        let Some(pinned) = current.as_mut() else { return Ok(None) };
        // A member that keeps failing later would otherwise renew the same image for ever.
        let is_too_old = matches!(requester, Requester::Member(_)) && now >= pinned.taken + MAX_AGE;
        if pinned.image.applied().index() >= min_index && !is_too_old {
            pinned.add(requester);
            return Ok(Some(pinned.id));
        }
        if matches!(requester, Requester::DialOutReplica) && !pinned.members.is_empty() {
            return Err(not_ready("another member is still fetching an older snapshot"));
        }
        *current = None;
        Ok(None)
    }

    /// Postpones the expiry of the image `id`, and returns it, unless it has been released.
    fn renew(&self, id: u64, request: &FetchRequest, requester: Requester<'_>) -> Option<Image> {
        let mut current = self.current.lock();
        let pinned = current.as_mut().filter(|pinned| pinned.id == id)?;
        pinned.renew(request, requester, env::now());
        Some(pinned.image.clone())
    }

    /// Releases the image unless others than `member` are fetching it.
    fn end_transfer_of(&self, member: &str) {
        self.current.lock().take_if(|pinned| pinned.remove(Requester::Member(member)));
    }
}

async fn release_when_expired(current: Weak<Mutex<Option<Pinned>>>, id: u64) {
    let next_expiry = || {
        let current = current.upgrade()?;
        let mut current = current.lock();
        current.take_if(|pinned| pinned.expires <= env::now());
        current.as_ref().filter(|pinned| pinned.id == id).map(|pinned| pinned.expires)
    };
    while let Some(expires) = next_expiry() {
        env::sleep_until(expires).await;
    }
}

/// Answers `request` from `image`, which verifies each page that it reads. Blocks.
///
/// The checksum of the whole file is not known. That in the response is the sum of the checksums of
/// the compared pages, with which the receiver verifies that it now has all of them.
fn compare(image: &Image, request: &FetchRequest) -> Result<FetchResponse> {
    let page_size = Image::PAGE_SIZE;
    let page_count = (image.len() / u64::from(page_size)) as u32;
    let state = State { index: image.applied().index(), page_size, page_count, ..State::default() };
    let mut checksum = 0_u64;
    let response = request.answer(state, |number, page| {
        let offset = u64::from(number - 1) * u64::from(page_size);
        page.copy_from_slice(&image.read(offset, page.len())?);
        checksum = checksum.wrapping_add(page_checksum(number, page));
        Ok::<(), Error>(())
    })?;
    Ok(FetchResponse { state: Some(State { checksum, ..state }), ..response })
}

fn for_receiver(error: Error) -> Error {
    match error.code() {
        // The database ends an image once too many changes wait for it.
        ErrorCode::BusyLimit => released(),
        _ => not_ready(&format!("the member cannot send a snapshot: {}", error.message())),
    }
}

fn released() -> Error {
    Error::new(ErrorCode::SnapshotReplaced, "the member has released this snapshot")
}

#[cfg(test)]
mod tests {
    use quorumlite_base::events::Events;

    use super::*;

    fn pin(database: &Database, lifetime: Duration) -> Pinned {
        let pinned = Pinned::new(1, database.image().unwrap());
        Pinned { expires: pinned.taken + lifetime, ..pinned }
    }

    #[test]
    fn only_the_running_transfer_of_a_member_keeps_an_old_image() {
        let dir = tempfile::tempdir().unwrap();
        let (database, _writer) = Database::open(dir.path()).unwrap();
        let mut pinned = pin(&database, IDLE_TIMEOUT);
        let old = pinned.taken + MAX_AGE;
        let almost_old = old - Duration::from_secs(1);
        let first = FetchRequest::default();
        let next = FetchRequest { snapshot: pinned.id, ..FetchRequest::default() };

        pinned.renew(&next, Requester::DialOutReplica, almost_old);
        pinned.renew(&first, Requester::Member("n2"), almost_old);
        assert_eq!(pinned.expires, old);
        pinned.renew(&next, Requester::Member("n2"), almost_old);
        pinned.renew(&next, Requester::DialOutReplica, almost_old);
        assert_eq!(pinned.expires, almost_old + IDLE_TIMEOUT);
    }

    #[test]
    fn a_member_does_not_begin_with_an_old_image() {
        let dir = tempfile::tempdir().unwrap();
        let (database, _writer) = Database::open(dir.path()).unwrap();
        let transfers = Arc::new(Transfers::new("n1", Events::default()));
        let images = Images::new(database.clone(), transfers);
        let pinned = pin(&database, IDLE_TIMEOUT);
        let taken = pinned.taken;
        *images.current.lock() = Some(pinned);
        let begin_at = |now| images.share_or_release(0, Requester::Member("n2"), now).unwrap();

        assert_eq!(begin_at(taken), Some(1));
        assert_eq!(begin_at(taken + MAX_AGE), None);
        assert!(database.image_applied().is_none());
    }

    #[tokio::test]
    async fn the_image_of_a_stalled_transfer_is_released() {
        let dir = tempfile::tempdir().unwrap();
        let (database, _writer) = Database::open(dir.path()).unwrap();
        let current = Arc::new(Mutex::new(Some(pin(&database, Duration::from_millis(20)))));
        assert!(database.image_applied().is_some());
        release_when_expired(Arc::downgrade(&current), 1).await;
        assert!(database.image_applied().is_none());
    }
}
