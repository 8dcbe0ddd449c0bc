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
use quorumlite_system::proto::{OutboxPosition, Receipt};
use quorumlite_system::{CONFLICTS_FEATURE_VERSION, CommandResult, changed_keys};

use super::Outbox;
use crate::codec;
use crate::pending_writes::Answered;
use crate::proto::{OutboxRecord, Write};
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
        let mut oldest = self.pending.watch_oldest();
        while self.replica.stopped().is_none() && oldest.wait_for(Option::is_some).await.is_ok() {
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
            Ok(()) => self.group_limit.load(Ordering::Relaxed).saturating_mul(2),
            Err(error)
                if matches!(error.code(), ErrorCode::SQLITE_FULL | ErrorCode::OutboxOrder) =>
            {
                1
            }
            Err(_) => self.group_limit.load(Ordering::Relaxed),
        };
        let was_alone = self.group_limit.swap(limit, Ordering::Relaxed) == 1;
        match sent {
            Ok(()) => {}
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

    /// Settles at least one write, unless none is pending.
    async fn send_next(&self) -> Result<()> {
        let limit = if self.may_group() { self.group_limit.load(Ordering::Relaxed) } else { 1 };
        let group = self.pending.next_group(limit).await?;
        let answered = match &group[..] {
            [] => return Ok(()),
            [damaged] if damaged.error.is_some() => {
                vec![Answered { record: damaged.clone(), changed_keys: 0 }]
            }
            _ => {
                let (answered, index) = self.decide(group).await?;
                // Reads would otherwise miss the writes until their commit arrives.
                let mut applied = self.replica.consensus.apply.applied();
                applied.wait_for(|applied| *applied >= index).await.map_err(|_| Error::closed())?;
                answered
            }
        };
        // The writes after a rejected one have been sent in vain, and the next may fare no better.
        if answered.iter().any(|write| write.record.error.is_some()) {
            self.group_limit.store(answered.len(), Ordering::Relaxed);
        }
        self.pending.settle(answered).await
    }

    /// A leader of 0.4 would run a write of a device after the rejection of one on which it depends.
    fn may_group(&self) -> bool {
        let Some(uplink) = &self.replica.uplink else { return true };
        let applied = self.replica.consensus.system_database().applied().feature_version();
        let announced = uplink.connection().map_or(0, |it| it.link.peer.build.feature_version);
        applied.max(announced) >= CONFLICTS_FEATURE_VERSION
    }

    /// Returns the first writes of `group`, as far as they have an outcome, and the log index of the
    /// last outcome.
    async fn decide(&self, group: Vec<OutboxRecord>) -> Result<(Vec<Answered>, u64)> {
        let was_unanswered = self.is_unanswered.swap(true, Ordering::Relaxed);
        let results = self.send(&group).await?;
        let mut answered = Vec::new();
        let mut last_index = 0;
        for (record, result) in group.into_iter().zip(results) {
            match answer(record, result, was_unanswered) {
                Ok((write, index)) => {
                    answered.push(write);
                    last_index = index.max(last_index);
                }
                Err(error) if answered.is_empty() => return Err(error),
                Err(_) => break,
            }
        }
        self.is_unanswered.store(false, Ordering::Relaxed);
        Ok((answered, last_index))
    }

    /// The writes get new request IDs each time, since their positions identify them.
    async fn send(&self, group: &[OutboxRecord]) -> Result<Vec<CommandResult>> {
        let ids: Vec<_> = group.iter().map(|_| self.writes.request_ids.begin()).collect();
        let mut writes = Vec::new();
        let mut previous = 0;
        for (record, id) in group.iter().zip(&ids) {
            let OutboxRecord { position, statements, steps, clock, keys, changes, .. } =
                record.clone();
            let outbox = position.map(|position| OutboxPosition { previous, ..position });
            let receipt = Some(Receipt { id: Some(id.to_proto()), outbox, ..Receipt::default() });
            let changes = changes.map(codec::changes_from_proto).transpose()?;
            let changes = changes.map(|changes| codec::changes_to_proto(&changes.digested()));
            let write =
                Write { receipt, statements, steps, clock, keys, changes, ..Write::default() };
            writes.push(Identified::from_proto(write)?);
            previous = record.id();
        }
        let bytes = writes.iter().map(|write| write.bytes).sum::<usize>();
        let deadline = env::now() + ATTEMPT_TIMEOUT + transfer_time(2 * bytes);
        Ok(self.writes.send(&group[0].database, writes.into(), false, deadline).await)
    }
}

/// The write `record` with its `result`, and the log index that decided it. Fails if it is undecided.
fn answer(
    mut record: OutboxRecord,
    result: CommandResult,
    was_unanswered: bool,
) -> Result<(Answered, u64)> {
    let error = match result {
        Ok(results) => {
            let index = results.last().map_or(0, |last| last.index);
            return Ok((Answered { record, changed_keys: changed_keys(&results) }, index));
        }
        Err(error) => error,
    };
    let (error, index) = match (error.code(), error.index()) {
        // The database may be gone for ever, and writes to others must not wait for it.
        // An earlier attempt may have reached it.
        (ErrorCode::ForbiddenDatabase, index) => (error.after_changes(), index.unwrap_or(0)),
        // A lack of rights is not logged, so an earlier attempt could succeed if they come back.
        (ErrorCode::ForbiddenRights, Some(index)) if was_unanswered => {
            (error.after_changes(), index)
        }
        (ErrorCode::OutboxOrder | ErrorCode::ExpiredIdentity | ErrorCode::ForbiddenToken, _)
        | (_, None) => return Err(error),
        (ErrorCode::ResultDropped, Some(index)) => {
            return Ok((Answered { record, changed_keys: u64::MAX }, index));
        }
        (_, Some(index)) => (error, index),
    };
    record.error = Some((&error).into());
    Ok((Answered { record, changed_keys: 0 }, index))
}
