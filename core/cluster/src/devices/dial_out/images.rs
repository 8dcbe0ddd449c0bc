//! [`Images`]: the page image that a member shares among its dial-out replicas.
//!
//! An image delays flushes and log purging, so no replica may keep one for long. A replica
//! whose image is released continues with a new one, and keeps the pages that it has.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_system::Image;
use tokio::sync::{Notify, Semaphore};

use crate::proto::{FetchPagesRequest, PinImageResponse};
use quorumlite_base::random::random_u64;
use quorumlite_consensus::{Consensus, IMAGE_RENEWAL, not_ready, read_pages};

/// An image that is unused for this long is released.
const IDLE_TIMEOUT: Duration = IMAGE_RENEWAL.saturating_mul(3);
/// So is one of this age.
const MAX_AGE: Duration = Duration::from_secs(60);
/// The interval of these checks, and the shortest between two images, which each cost a flush.
const INTERVAL: Duration = Duration::from_millis(500);
/// The threads that read pages at once.
const READERS: usize = 2;

pub(super) struct Images {
    consensus: Arc<Consensus>,
    current: Mutex<Option<Pinned>>,
    /// When the next image may be taken. Locked while one is.
    next: tokio::sync::Mutex<Instant>,
    taken: Notify,
    readers: Semaphore,
}

struct Pinned {
    image: Image,
    response: PinImageResponse,
    taken: Instant,
    used: Instant,
}

impl Images {
    pub(super) fn new(consensus: Arc<Consensus>) -> Images {
        Images {
            consensus,
            current: Mutex::default(),
            next: env::now().into(),
            taken: Notify::new(),
            readers: Semaphore::new(READERS),
        }
    }

    /// Describes an image that includes `min_index`, which this node has applied.
    pub(super) async fn pin(&self, min_index: u64) -> Result<PinImageResponse> {
        let mut next = self.next.lock().await;
        if let Some(pinned) = self
            .current
            .lock()
            .as_mut()
            .filter(|it| it.image.applied().index() >= min_index && self.may_keep(it))
        {
            pinned.used = env::now();
            return Ok(pinned.response.clone());
        }
        self.release();
        env::sleep_until(*next).await;
        // Running reads would keep the old image, and the database shares it.
        drop(self.readers.acquire_many(READERS as u32).await);
        let taken = self.consensus.take_image().await;
        *next = env::now() + INTERVAL;
        let (image, description) = taken?;
        if image.applied().index() < min_index {
            return Err(not_ready("a backup or another transfer still uses an older snapshot"));
        }
        let response = PinImageResponse { image: random_u64()?, description: Some(description) };
        *self.current.lock() =
            Some(Pinned { image, response: response.clone(), taken: env::now(), used: env::now() });
        self.taken.notify_one();
        Ok(response)
    }

    pub(super) async fn fetch(&self, request: FetchPagesRequest) -> Result<Bytes> {
        let _permit = self.readers.acquire().await;
        let image = match &mut *self.current.lock() {
            Some(pinned) if pinned.response.image == request.image && self.may_keep(pinned) => {
                pinned.used = env::now();
                pinned.image.clone()
            }
            _ => {
                return Err(Error::new(
                    ErrorCode::SnapshotReplaced,
                    "the member has released this snapshot",
                ));
            }
        };
        read_pages(image, request).await
    }

    /// The database ends an image once too many changes wait for it.
    fn may_keep(&self, pinned: &Pinned) -> bool {
        env::since(pinned.taken) < MAX_AGE
            && self.consensus.database().image_applied().as_ref() == Some(pinned.image.applied())
    }

    pub(super) fn release(&self) {
        self.current.lock().take();
    }

    /// Releases each image when it is due. Never returns.
    pub(super) async fn expire(&self) {
        let is_due = |p: &mut Pinned| env::since(p.used) > IDLE_TIMEOUT || !self.may_keep(p);
        loop {
            self.taken.notified().await;
            while self.current.lock().is_some() {
                env::sleep(INTERVAL).await;
                self.current.lock().take_if(is_due);
            }
        }
    }
}
