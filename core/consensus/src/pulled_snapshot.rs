//! Snapshot transfers that the receiver drives, because a dial-out replica cannot be called. They
//! use the messages and the receiver of other transfers, and need no state for each replica.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use quorumlite_base::env::simulation::{Observed, observe};
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::Result;
use quorumlite_system::Image;

use crate::follow::other_history;
use crate::proto::{self, FetchPagesRequest, PinImageResponse};
use crate::snapshot::data::Snapshot;
use crate::snapshot::databases::Source;
use crate::snapshot::io::{PAGES_PER_REQUEST, not_ready};
use crate::snapshot::old_copy::page_hash;
use crate::snapshot::send::{describe, encode_chunk};
use crate::{Consensus, codec};

/// The uncompressed bytes in one response; at least the largest page.
const CHUNK_BYTES: usize = 64 << 10;
/// The requests in flight.
const WINDOW: usize = 8;
/// A replica runs one transfer at a time, so all have the same ID.
const TRANSFER: u64 = 0;
/// How often a replica that is busy with its own files shows that it still needs the image.
pub const IMAGE_RENEWAL: Duration = Duration::from_secs(3);

/// Answers `request` from `image`.
pub async fn read_pages(image: Image, request: FetchPagesRequest) -> Result<Bytes> {
    let size = image.page_size() as usize;
    if request.pages.len() > CHUNK_BYTES / size {
        return Err(codec::malformed("a request for pages"));
    }
    let offset = move |page: u32| u64::from(page) * size as u64;
    blocking(move || {
        if let Some(offset) = request.hashes_from.map(offset) {
            let bytes = image.read(offset, PAGES_PER_REQUEST * size)?;
            let hashes = bytes.chunks(size).flat_map(page_hash).collect();
            return Ok(codec::encode(&proto::SnapshotPages { transfer: TRANSFER, offset, hashes }));
        }
        let mut runs = Vec::new();
        let mut bytes = Vec::new();
        for offset in request.pages.into_iter().map(offset) {
            runs.extend([offset, size as u64]);
            bytes.extend(image.read(offset, size)?);
        }
        Ok(encode_chunk(TRANSFER, runs, &bytes))
    })
    .await
}

impl Consensus {
    /// Takes an image for replicas.
    pub async fn take_image(&self) -> Result<(Image, proto::SnapshotBegin)> {
        let database = self.database.clone();
        let image = blocking(move || database.image()).await?;
        let description = describe(&image)?;
        Ok((image, description))
    }

    /// The log index that an image must include to replace this database.
    pub fn min_image_index(&self) -> u64 {
        self.log.state().last.map_or(0, |last| last.index).max(self.database.applied_index())
    }

    /// Fails unless a member's state at `last` may replace this replica's.
    pub(crate) fn check_continues(&self, last: proto::LogId) -> Result<()> {
        if last.index < self.min_image_index() {
            return Err(not_ready("the member's snapshot is older than this replica's data"));
        }
        let logged = self.log.state().last.map(|at| (at.index, at.term));
        match logged.max(self.database.applied().position.map(|at| (at.index, at.term))) {
            Some((index, term)) if last.term < term || last.index == index && last.term != term => {
                Err(other_history(index))
            }
            _ => Ok(()),
        }
    }

    /// Replaces the database with the `pinned` image, whose pages `fetch` requests from `member`.
    pub async fn pull_image<F: Future<Output = Result<Bytes>>>(
        &self,
        pinned: PinImageResponse,
        fetch: impl Fn(FetchPagesRequest) -> F,
        member: impl Source,
    ) -> Result<()> {
        let mut begin = codec::present(pinned.description, "an image")?;
        let last = codec::present(begin.last_log_id, "an image")?;
        self.check_continues(last)?;
        begin.vote = Some(codec::vote_to_proto(&self.anonymous_vote(last.term).await?));
        let image = pinned.image;
        let fetch = |pages, hashes_from| fetch(FetchPagesRequest { image, pages, hashes_from });
        let renew = async {
            loop {
                env::sleep(IMAGE_RENEWAL).await;
                _ = env::timeout(IMAGE_RENEWAL, fetch(Vec::new(), None)).await;
            }
        };
        tokio::select! {
            biased;
            received = self.receive_pages(begin, &fetch) => received?,
            () = renew => {}
        }
        let end = codec::encode(&proto::SnapshotEnd { transfer: TRANSFER });
        let received = self.service.incoming.end(end).await?;
        self.install_pulled(last, received.snapshot, member).await
    }

    async fn receive_pages<F: Future<Output = Result<Bytes>>>(
        &self,
        begin: proto::SnapshotBegin,
        fetch: impl Fn(Vec<u32>, Option<u32>) -> F,
    ) -> Result<()> {
        let incoming = &self.service.incoming;
        let length = begin.length;
        let size = begin.page_size;
        let compares = incoming.begin(begin).await?;
        self.transfers().receive(&self.raft.node_id, length);
        let all = 0..(length / u64::from(size)) as u32;
        let mut missing = Vec::new();
        if compares {
            let starts = stream::iter(all.step_by(PAGES_PER_REQUEST));
            let mut hashes = starts.map(|page| fetch(Vec::new(), Some(page))).buffered(WINDOW);
            let mut first = 0;
            while let Some(hashes) = hashes.next().await {
                let lacks = incoming.pages(hashes?).await?;
                let bits = (0..lacks.len() * 8).filter(|i| lacks[i / 8] >> (i % 8) & 1 == 1);
                missing.extend(bits.map(|i| (first + i) as u32));
                first += PAGES_PER_REQUEST;
            }
        } else {
            missing.extend(all);
        }
        let parts: Vec<_> = missing.chunks(CHUNK_BYTES / size as usize).map(Vec::from).collect();
        let mut chunks = stream::iter(parts).map(|pages| fetch(pages, None)).buffered(WINDOW);
        while let Some(chunk) = chunks.next().await {
            incoming.chunk(chunk?).await?;
        }
        Ok(())
    }

    /// Fetches the files of `snapshot`, which ends at `last`, and installs it.
    pub(crate) async fn install_pulled(
        &self,
        last: proto::LogId,
        snapshot: Snapshot,
        member: impl Source,
    ) -> Result<()> {
        let incoming = &self.service.incoming;
        let index = last.index;
        incoming.fetch_databases(self.store(), &snapshot, &[member]).await?;
        let committed = self.raft.with_raft_state(|state| state.local_committed().copied()).await;
        let committed = committed.map_err(|e| self.raft.stopped(&e))?;
        if committed.is_none_or(|committed| committed.index < index) {
            let vote = self.anonymous_vote(last.term).await?;
            let installed = self.raft.install_full_snapshot(vote, snapshot).await;
            installed.map_err(|e| self.raft.stopped(&e))?;
        } else {
            // Raft ignores an image that has no new entries.
            observe(|| Observed::Installing { index });
            self.apply.install(snapshot.snapshot.into_file(incoming.dir()).await?).await?;
        }
        incoming.remove_seed();
        self.transfers().install(&self.raft.node_id);
        Ok(())
    }

    /// Closes the files of an interrupted transfer, and keeps its pages for the next one.
    pub async fn abort_pull(&self) {
        self.service.incoming.abort(TRANSFER).await;
    }
}
