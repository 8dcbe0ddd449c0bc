//! Sends the writes of an [`Outbox`], one group at a time.
//!
//! Only the log decides an outcome. After any other answer the write stays pending and is sent
//! again, because an earlier attempt may have applied it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_system::CommandResult;
use quorumlite_system::proto::{OutboxPosition, Receipt};

use super::Outbox;
use crate::codec;
use crate::proto::OutboxRecord;
use crate::writes::Identified;
use quorumlite_consensus::transfer_time;

/// The time for one attempt, in addition to the transfer. It exceeds the time that a write may run.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(15);
/// The pause after a failed attempt doubles from the first value to the second.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(30);
/// The shortest pause after a single write did not fit on the disks.
const FULL_DISK_BACKOFF: Duration = Duration::from_secs(3);

impl Outbox {
    /// Runs until the node stops.
    pub(super) async fn send_all(self: &Arc<Self>) {
        let mut backoff = MIN_BACKOFF;
        self.wake.notified().await;
        while self.replica.stopped().is_none() {
            self.replica.client.resumed().await;
            self.replica.wait_connected().await;
            // Abandoning an attempt is always safe, and drops its timers.
            tokio::select! {
                biased;
                () = self.offline() => backoff = MIN_BACKOFF,
                next = boxed(self.step(backoff)) => backoff = next,
            }
        }
    }

    /// Returns when the node is suspended, or is a dial-out replica without a connection.
    async fn offline(&self) {
        let mut suspended = self.replica.client.watch_suspended();
        let disconnected = async {
            let Some(uplink) = &self.replica.uplink else { return std::future::pending().await };
            _ = uplink.state.subscribe().wait_for(|state| state.connection.is_none()).await;
        };
        tokio::select! {
            biased;
            _ = suspended.wait_for(|suspended| *suspended) => {}
            () = disconnected => {}
        }
    }

    /// Makes one attempt and waits until the next is due. Returns the next backoff.
    async fn step(self: &Arc<Self>, backoff: Duration) -> Duration {
        let sent = self.send_next().await;
        *self.last_error.lock() = sent.as_ref().err().cloned();
        // The writes of a group may fit one by one.
        let limit = match &sent {
            Ok(_) => self.group_limit.load(Ordering::Relaxed).saturating_mul(2),
            Err(error)
                if matches!(error.code(), ErrorCode::SQLITE_FULL | ErrorCode::OutboxOrder) =>
            {
                1
            }
            Err(_) => self.group_limit.load(Ordering::Relaxed),
        };
        let was_alone = self.group_limit.swap(limit, Ordering::Relaxed) == 1;
        match sent {
            Ok(true) => {}
            Ok(false) => self.wake.notified().await,
            // Each attempt can pause all writers, so `add` and `flush` must not hasten the next.
            Err(error) if was_alone && error.code() == ErrorCode::SQLITE_FULL => {
                let backoff = backoff.max(FULL_DISK_BACKOFF);
                env::sleep(backoff).await;
                return (backoff * 2).min(MAX_BACKOFF);
            }
            Err(error) => {
                tracing::debug!(%error, "the outbox will send its writes again");
                _ = env::timeout(backoff, self.wake.notified()).await;
                return (backoff * 2).min(MAX_BACKOFF);
            }
        }
        MIN_BACKOFF
    }

    /// Settles at least one write, or returns false if none is pending.
    async fn send_next(self: &Arc<Self>) -> Result<bool> {
        let limit = self.group_limit.load(Ordering::Relaxed);
        let mut group = self.with_store(move |store| store.next_group(limit)).await?;
        let Some(first) = group.first() else { return Ok(false) };
        if first.error.is_none() {
            let index = self.decide(&mut group).await?;
            // An application that shows pending writes beside its rows never misses one.
            let mut applied = self.replica.consensus.apply.applied();
            applied.wait_for(|applied| *applied >= index).await.map_err(|_| Error::closed())?;
        }
        let this = self.clone();
        self.with_store(move |store| {
            store.settle(&group)?;
            let rejected = group.iter().filter(|record| record.error.is_some()).count();
            if rejected > 0 {
                tracing::warn!(rejected, "the cluster rejected writes from the outbox");
            }
            let applied = group.len() - rejected;
            this.changed(format!("outbox writes: {applied} applied, {rejected} rejected"));
            this.settled.send_replace(group.last().map_or(0, OutboxRecord::id));
            Ok(true)
        })
        .await
    }

    /// Cuts `group` to the writes that have an outcome, and sets the errors of rejected ones.
    /// Returns the log index of the last outcome.
    async fn decide(&self, group: &mut Vec<OutboxRecord>) -> Result<u64> {
        let results = self.send(group).await?;
        let mut decided = 0;
        let mut last_index = 0;
        for (record, result) in group.iter_mut().zip(results) {
            match outcome(result) {
                Ok((index, error)) => {
                    record.error = error.as_ref().map(Into::into);
                    decided += 1;
                    last_index = index.max(last_index);
                }
                Err(error) if decided == 0 => return Err(error),
                Err(_) => break,
            }
        }
        group.truncate(decided);
        Ok(last_index)
    }

    /// The writes get new request IDs each time, since their positions identify them.
    async fn send(&self, group: &[OutboxRecord]) -> Result<Vec<CommandResult>> {
        let ids: Vec<_> = group.iter().map(|_| self.writes.request_ids.begin()).collect();
        let mut writes = Vec::new();
        let mut previous = 0;
        for (record, id) in group.iter().zip(&ids) {
            let outbox = record.position.map(|position| OutboxPosition { previous, ..position });
            let receipt = Receipt { id: Some(id.to_proto()), outbox, ..Receipt::default() };
            let statements = codec::statements_from_proto(record.statements.clone())?;
            writes.push(Identified::new(receipt, statements, Vec::new(), false));
            previous = record.id();
        }
        let bytes = writes.iter().map(|write| write.bytes).sum::<usize>();
        let deadline = env::now() + ATTEMPT_TIMEOUT + transfer_time(2 * bytes);
        Ok(self.writes.send(&group[0].database, writes.into(), false, deadline).await)
    }
}

/// The log index that decided a write, and its error if it was rejected. Fails if it is undecided.
fn outcome(result: CommandResult) -> Result<(u64, Option<Error>)> {
    let error = match result {
        Ok(results) => return Ok((results.last().map_or(0, |last| last.index), None)),
        Err(error) => error,
    };
    match (error.code(), error.index()) {
        // The database may be gone for ever, and writes to others must not wait for it.
        // An earlier attempt may have reached it.
        (ErrorCode::ForbiddenDatabase, index) => {
            Ok((index.unwrap_or(0), Some(error.after_changes())))
        }
        (ErrorCode::OutboxOrder | ErrorCode::ExpiredIdentity | ErrorCode::ForbiddenToken, _)
        | (_, None) => Err(error),
        (ErrorCode::ResultDropped, Some(index)) => Ok((index, None)),
        (_, Some(index)) => Ok((index, Some(error))),
    }
}
