//! Sending a snapshot: the live file's pages, streamed without a second copy. A receiver that has an
//! old copy, or a part of this one, gets the pages' hashes first and then only what it lacks.

#[cfg(test)]
#[path = "send_tests.rs"]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use quorumlite_base::env::{self, blocking};
use quorumlite_base::error::{Error, Result};
use quorumlite_system::Image;
use quorumlite_transport::{CallError, Client, Lane, PendingCall};

use super::data::{Snapshot, SnapshotData};
use super::io::{CHUNK_BYTES, PAGES_PER_REQUEST, not_ready};
use super::old_copy::page_hash;
use super::progress::{Transfer, Transfers};
use crate::codec::{self, directory_to_proto};
use crate::member::DirectoryId;
use crate::proto::{self, Method};
use crate::timing::transfer_time;
use crate::types::Vote;
use quorumlite_base::random::random_u64;

/// The maximum number of chunks in flight.
const WINDOW: usize = 16;
/// The maximum number of hash requests in flight.
const DIFF_WINDOW: usize = 4;
/// The timeout of the initial ping.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of a chunk, excluding transfer time.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// The slowest supported disk, in bytes per second.
const MIN_DISK_RATE: u64 = 10_000_000;

/// The timeout for steps in which the receiver reads a whole database of `bytes`.
fn time_to_read(bytes: u64) -> Duration {
    Duration::from_secs(600 + bytes / MIN_DISK_RATE)
}

/// Streams `snapshot` to `address`, and returns the receiver's vote after installation.
///
/// The database is pinned only once the receiver responds. The image sent may be newer than the
/// metadata of `snapshot`.
pub(crate) async fn send(
    client: &Client,
    transfers: &Transfers,
    address: &str,
    target: &str,
    directory: Option<DirectoryId>,
    vote: &Vote,
    snapshot: Snapshot,
) -> Result<Vote, CallError> {
    let not_ready = || CallError::NotSent(not_ready("no snapshot is ready to be sent yet"));
    let SnapshotData::Live(live) = snapshot.snapshot else { return Err(not_ready()) };
    let ping = Method::Ping as u32;
    client.call(address, Some(target), Lane::Bulk, ping, Bytes::new(), ANSWER_TIMEOUT).await?;
    // The log may have been purged during the ping. The receiver would then need a second snapshot.
    let _retained = live.retain_log(None).ok_or_else(not_ready)?;
    let image = live.image().await.map_err(CallError::NotSent)?;
    let _retained_for_image = live.retain_log(Some(&image));
    let requested = live.request.as_ref().map(|request| request.transfer);
    let transfer = requested.map_or_else(random_u64, Ok).map_err(CallError::NotSent)?;
    let begin = proto::SnapshotBegin {
        vote: Some(codec::vote_to_proto(vote)),
        transfer,
        directory: directory_to_proto(directory),
        requested: requested.is_some(),
        ..describe(&image).map_err(CallError::NotSent)?
    };
    let progress = transfers.begin(target, image.len());
    let sender = SnapshotSender { client, address, target, transfer, image, progress };
    sender.send(&begin).await?;
    let SnapshotSender { image, progress, .. } = sender;
    // The receiver now fetches the files of the catalog, with a timeout for each request.
    drop(image);
    let method = Method::SnapshotEnd as u32;
    let end = codec::encode(&proto::SnapshotEnd { transfer });
    let reply = client.call(address, Some(target), Lane::Bulk, method, end, env::FOREVER).await?;
    progress.complete();
    let response: proto::SnapshotResponse =
        codec::decode(reply, "a snapshot response").map_err(CallError::Remote)?;
    codec::vote_from_proto(response.vote).map_err(CallError::Remote)
}

/// The fields of the first message that depend only on `image`.
pub(crate) fn describe(image: &Image) -> Result<proto::SnapshotBegin> {
    let applied = image.applied();
    let meta = codec::snapshot_meta(image.applied())?;
    Ok(proto::SnapshotBegin {
        last_log_id: meta.last_log_id.as_ref().map(codec::log_id_to_proto),
        membership_log_id: meta.last_membership.log_id().as_ref().map(codec::log_id_to_proto),
        membership: Some(codec::membership_to_proto(meta.last_membership.membership())),
        length: image.len(),
        page_size: image.page_size(),
        feature_version: if applied.has_feature_version() { applied.feature_version() } else { 0 },
        ..Default::default()
    })
}

/// Compresses `bytes` into a `SnapshotChunk`.
pub(crate) fn encode_chunk(transfer: u64, runs: Vec<u64>, bytes: &[u8]) -> Bytes {
    let data = lz4_flex::block::compress_prepend_size(bytes).into();
    codec::encode(&proto::SnapshotChunk { transfer, runs, data, crc: crc32c::crc32c(bytes) })
}

/// One transfer, on the sender's side.
struct SnapshotSender<'a> {
    client: &'a Client,
    address: &'a str,
    target: &'a str,
    transfer: u64,
    image: Image,
    progress: Transfer,
}

/// The chunks in flight.
#[derive(Default)]
struct InFlight {
    /// The oldest first, with the bytes of each.
    chunks: VecDeque<(usize, PendingCall)>,
}

impl InFlight {
    /// The timeout for a message of `bytes` queued behind these chunks.
    fn timeout(&self, bytes: usize) -> Duration {
        let before: usize = self.chunks.iter().map(|(bytes, _)| bytes).sum();
        CHUNK_TIMEOUT + transfer_time(before + bytes)
    }

    /// Waits until the window has space for another chunk.
    async fn wait_for_capacity(&mut self) -> Result<(), CallError> {
        if self.chunks.len() >= WINDOW
            && let Some((_, oldest)) = self.chunks.pop_front()
        {
            oldest.wait().await?;
        }
        Ok(())
    }

    async fn finish(self) -> Result<(), CallError> {
        for (_, call) in self.chunks {
            call.wait().await?;
        }
        Ok(())
    }
}

/// Pages whose hashes were sent.
struct PendingDiff {
    offset: u64,
    bytes: Vec<u8>,
    answer: PendingCall,
}

impl SnapshotSender<'_> {
    /// Sends the pages of the image.
    async fn send(&self, begin: &proto::SnapshotBegin) -> Result<(), CallError> {
        let read = time_to_read(self.image.len());
        let answer = self.post(Method::SnapshotBegin, codec::encode(begin), read).await?;
        let answer: proto::SnapshotBeginResponse =
            codec::decode(answer.wait().await?, "a snapshot response")
                .map_err(CallError::Remote)?;
        if answer.compare {
            self.send_difference(begin.page_size as usize).await?;
        } else {
            self.send_all().await?;
        }
        Ok(())
    }

    async fn post(
        &self,
        method: Method,
        body: Bytes,
        timeout: Duration,
    ) -> Result<PendingCall, CallError> {
        let SnapshotSender { client, address, target, .. } = self;
        client.send(address, Some(target), Lane::Bulk, method as u32, body, timeout).await
    }

    /// The image's bytes from `offset` on.
    async fn read(&self, offset: u64, length: usize) -> Result<Vec<u8>, CallError> {
        let image = self.image.clone();
        blocking(move || image.read(offset, length)).await.map_err(CallError::NotSent)
    }

    /// Sends the whole image.
    async fn send_all(&self) -> Result<(), CallError> {
        let mut in_flight = InFlight::default();
        let mut offset = 0;
        while offset < self.image.len() {
            let bytes = self.read(offset, CHUNK_BYTES).await?;
            if bytes.is_empty() {
                break;
            }
            let length = bytes.len() as u64;
            self.post_chunk(vec![offset, length], bytes, &mut in_flight).await?;
            self.progress.advance(length, 0);
            offset += length;
        }
        in_flight.finish().await
    }

    /// Sends the hashes of all pages, and the pages that the receiver then asks for.
    async fn send_difference(&self, page_size: usize) -> Result<(), CallError> {
        let mut in_flight = InFlight::default();
        let mut pending: VecDeque<PendingDiff> = VecDeque::new();
        let mut offset = 0;
        loop {
            let more = offset < self.image.len();
            if more {
                let bytes = self.read(offset, PAGES_PER_REQUEST * page_size).await?;
                let (bytes, hashes) = blocking(move || {
                    let hashes = bytes.chunks(page_size).flat_map(page_hash).collect();
                    Ok::<(_, Vec<u8>), Error>((bytes, hashes))
                })
                .await
                .map_err(CallError::NotSent)?;
                let length = bytes.len() as u64;
                let diff_request =
                    proto::SnapshotPages { transfer: self.transfer, offset, hashes: hashes.into() };
                let diff_request = codec::encode(&diff_request);
                let timeout = in_flight.timeout(DIFF_WINDOW * diff_request.len());
                let answer = self.post(Method::SnapshotPages, diff_request, timeout).await?;
                pending.push_back(PendingDiff { offset, bytes, answer });
                offset += length;
            }
            if pending.len() >= DIFF_WINDOW || !more {
                let Some(oldest) = pending.pop_front() else { break };
                self.send_wanted(oldest, page_size, &mut in_flight).await?;
            }
        }
        in_flight.finish().await
    }

    /// Waits for the answer, and sends what it asks for.
    async fn send_wanted(
        &self,
        pending: PendingDiff,
        page_size: usize,
        in_flight: &mut InFlight,
    ) -> Result<(), CallError> {
        let PendingDiff { offset, bytes, answer } = pending;
        let wanted: proto::SnapshotPagesResponse =
            codec::decode(answer.wait().await?, "a snapshot pages response")
                .map_err(CallError::Remote)?;
        let mut runs: Vec<u64> = Vec::new();
        let mut data = Vec::new();
        for (i, page) in bytes.chunks(page_size).enumerate() {
            if wanted.pages.get(i / 8).is_none_or(|byte| byte >> (i % 8) & 1 == 0) {
                continue;
            }
            let at = offset + (i * page_size) as u64;
            let length = page.len() as u64;
            match runs[..] {
                [.., start, ref mut run] if start + *run == at => *run += length,
                _ => runs.extend([at, length]),
            }
            data.extend_from_slice(page);
            if data.len() + page_size > CHUNK_BYTES {
                let chunk = (std::mem::take(&mut runs), std::mem::take(&mut data));
                self.post_chunk(chunk.0, chunk.1, in_flight).await?;
            }
        }
        if !data.is_empty() {
            self.post_chunk(runs, data, in_flight).await?;
        }
        self.progress.advance(bytes.len() as u64, 0);
        Ok(())
    }

    /// `runs` holds the offset and length of each range in `bytes`.
    async fn post_chunk(
        &self,
        runs: Vec<u64>,
        bytes: Vec<u8>,
        in_flight: &mut InFlight,
    ) -> Result<(), CallError> {
        let transfer = self.transfer;
        let body = blocking(move || Ok(encode_chunk(transfer, runs, &bytes)));
        let body = body.await.map_err(CallError::NotSent)?;
        in_flight.wait_for_capacity().await?;
        let length = body.len();
        self.progress.advance(0, length as u64);
        let call = self.post(Method::SnapshotChunk, body, in_flight.timeout(length)).await?;
        in_flight.chunks.push_back((length, call));
        Ok(())
    }
}
