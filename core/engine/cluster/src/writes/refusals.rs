//! [`Refusals`]: records the errors of writes that have had no effect, so that no copy of them can
//! commit later.
//!
//! This needs no write lock. Those that arrive during one commit share the next.

use std::sync::Arc;

use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::random::random_u64;
use quorumlite_base::sync::Mutex;
use quorumlite_consensus::Consensus;
use quorumlite_system::proto::Receipt;
use quorumlite_system::{CommandResult, Lookup, Lookups};
use tokio::sync::oneshot;

use super::messages::MAX_GROUP_WRITES;
use super::queue::Answer;
use crate::commit::Decider;
use crate::proto::CommitRequest;
use crate::replica::Replica;
use crate::routing::leader::MAX_ATTEMPT;

/// No further refusal joins a commit of this many writes.
const MAX_WRITES: usize = 8 * MAX_GROUP_WRITES;
/// A commit fails if one of its writes has got another outcome since the lookup.
const ATTEMPTS: usize = 3;

pub(super) struct Refusals {
    replica: Arc<Replica>,
    decider: Arc<Decider>,
    waiting: Mutex<Vec<Refusal>>,
    serial: tokio::sync::Mutex<()>,
}

struct Refusal {
    database: String,
    receipts: Vec<Receipt>,
    error: Error,
    reply: oneshot::Sender<Answer>,
}

impl Refusals {
    pub(super) fn new(replica: &Arc<Replica>, decider: &Arc<Decider>) -> Arc<Refusals> {
        Arc::new(Refusals {
            replica: replica.clone(),
            decider: decider.clone(),
            waiting: Mutex::default(),
            serial: tokio::sync::Mutex::default(),
        })
    }

    /// Makes `error` the outcome of the writes with `receipts`, unless they have one. Returns the
    /// results of the first ones, or none after a failure.
    pub(super) async fn record(
        self: &Arc<Self>,
        database: &str,
        receipts: Vec<Receipt>,
        error: Error,
    ) -> Answer {
        let (reply, results) = oneshot::channel();
        let refusals = self.clone();
        let database = database.to_owned();
        self.waiting.lock().push(Refusal { database: database.clone(), receipts, error, reply });
        // Others depend on it, so it must outlast this caller.
        self.replica.runtime.spawn(async move { refusals.commit(database).await });
        results.await.unwrap_or_default()
    }

    async fn commit(&self, database: String) -> Option<()> {
        let _guard = self.serial.lock().await;
        let mut writes = 0;
        let joins = |refusal: &mut Refusal| {
            if refusal.database != database || writes >= MAX_WRITES {
                return false;
            }
            writes += refusal.receipts.len();
            true
        };
        let mut group: Vec<_> = self.waiting.lock().extract_if(.., joins).collect();
        for _ in 0..ATTEMPTS {
            group.retain(|refusal| !refusal.reply.is_closed());
            let consensus = self.replica.consensus.clone();
            let name = group.first()?.database.clone();
            let found = blocking(move || Ok((look_up(&consensus, &name, &group)?, group)));
            let ((results, receipts), returned) = found.await.ok()?;
            let mut index = 0;
            let id = random_u64().ok()?.max(1);
            group = returned;
            if !receipts.is_empty() {
                let database = database.clone();
                let receipts = receipts.into();
                let timeout_ms = MAX_ATTEMPT.as_millis() as u64;
                let request =
                    CommitRequest { database, id, receipts, timeout_ms, ..Default::default() };
                let response = self.decider.handle(request).await.ok()?;
                if response.refusal.is_some() {
                    continue;
                }
                index = response.index;
            }
            let at_index = |error: Error| {
                if error.index().is_some() { error } else { error.with_index(index) }
            };
            for (refusal, results) in group.into_iter().zip(results) {
                let results = results.into_iter().map(|result| result.map_err(at_index)).collect();
                // A commit also confirms the lookups before it.
                _ = refusal.reply.send(Answer {
                    results,
                    has_lookups: index == 0,
                    ..Answer::default()
                });
            }
            break;
        }
        Some(())
    }
}

/// The results of each of `group`, and the receipts that must be committed for them. Blocks.
fn look_up(
    consensus: &Consensus,
    database: &str,
    group: &[Refusal],
) -> Result<(Vec<Vec<CommandResult>>, Vec<u8>)> {
    let mut lookups = Lookups::new(consensus.system_database(), database, consensus.log_time_us());
    let mut all = vec![Vec::new(); group.len()];
    let mut encoded = Vec::new();
    for (Refusal { receipts, error, .. }, results) in group.iter().zip(&mut all) {
        for receipt in receipts {
            results.push(match lookups.add(receipt)? {
                Lookup::Answered(result) => result,
                Lookup::Repeated => break,
                Lookup::New | Lookup::Fails(_) => {
                    let mut receipt = receipt.clone();
                    let result = Err(error.clone());
                    receipt.set_result(&result, usize::MAX);
                    receipt.append_to(&mut encoded);
                    result
                }
            });
        }
    }
    Ok((all, encoded))
}
