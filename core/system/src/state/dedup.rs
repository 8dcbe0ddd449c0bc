//! [`DedupTable`]: the IDs and outcomes of recent requests, so that a retry gets the first result and is
//! never applied twice.
//!
//! The scheme is RIFL (Lee et al., "Implementing Linearizability at Large Scale and Low Latency",
//! SOSP 2015): a client numbers its requests and acknowledges results, which are then dropped.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorKind, Result};

use crate::outcome::{self, CommandResult};
use crate::proto::{RequestId, StoredClient, StoredResult};
use crate::storage::errors::damaged;
use crate::storage::file::File;
use crate::storage::rows::{self, Rows, Table};

/// Clients beyond this are dropped, the least recently used first.
const MAX_CLIENTS: usize = 10_000;
/// Results of one client beyond this are dropped, the lowest sequence first.
const MAX_RESULTS: usize = 16_384;
/// An outcome of more bytes is large. A shrunken one never is.
const SMALL_BYTES: usize = 256;
/// Once the large outcomes exceed this, those of the least recently used clients shrink.
const MAX_LARGE_BYTES: usize = 64 << 20;

#[derive(Default)]
pub(crate) struct DedupTable {
    clients: BTreeMap<u128, Client>,
    /// Each client, after the log index of its last request.
    order: BTreeSet<(u64, u128)>,
    /// The clients whose rows are out of date.
    changed: BTreeSet<u128>,
    large_bytes: usize,
}

/// See [`StoredClient`].
#[derive(Default)]
struct Client {
    floor: u64,
    used: u64,
    results: VecDeque<StoredResult>,
}

impl DedupTable {
    pub(crate) fn load(file: &File) -> Result<DedupTable> {
        let mut table = DedupTable::default();
        for (id, value) in file.list(Table::Clients as u8)? {
            let id =
                u128::from_be_bytes(id.try_into().map_err(|_| damaged("a client ID is wrong"))?);
            let StoredClient { floor, used, results } = rows::decode(value)?;
            if !InjectedBug::DeduplicateInMemoryOnly.is_active() {
                table.large_bytes += results.iter().map(large_bytes).sum::<usize>();
                table.order.insert((used, id));
                table.clients.insert(id, Client { floor, used, results: results.into() });
            }
        }
        Ok(table)
    }

    /// Brings the rows up to date.
    pub(crate) fn store(&mut self, rows: &Rows) {
        for id in std::mem::take(&mut self.changed) {
            let key = Table::Clients.named(id.to_be_bytes());
            match self.clients.get(&id) {
                Some(Client { floor, used, results }) => {
                    let results = results.iter().cloned().collect();
                    rows.put(key, &StoredClient { floor: *floor, used: *used, results });
                }
                None => rows.delete(key),
            }
        }
    }

    /// The answer to a request that must not be applied any more.
    pub(crate) fn answer(&self, id: &RequestId) -> Option<CommandResult> {
        let client = self.clients.get(&id.client())?;
        match client.find(id.sequence) {
            _ if InjectedBug::SkipDeduplication.is_active() => None,
            Ok(at) => Some(outcome::decode(&client.results[at].outcome, client.results[at].index)),
            Err(_) => (id.sequence < client.floor).then(|| Err(expired())),
        }
    }

    /// Records the outcome of a request at the log index `index`, and drops those that it acknowledges.
    pub(crate) fn record(&mut self, index: u64, id: &RequestId, outcome: Vec<u8>) {
        let client = self.clients.entry(id.client()).or_default();
        if client.used != index {
            self.order.remove(&(std::mem::replace(&mut client.used, index), id.client()));
            self.order.insert((index, id.client()));
        }
        self.changed.insert(id.client());
        if let Err(at) = client.find(id.sequence) {
            let result = StoredResult { sequence: id.sequence, index, outcome };
            self.large_bytes += large_bytes(&result);
            client.results.insert(at, result);
        }
        // A correct client never acknowledges a request that it is just sending.
        client.floor = client.floor.max(id.acked_below.min(id.sequence));
        while let Some(lowest) = client.results.front()
            && (lowest.sequence < client.floor || client.results.len() > MAX_RESULTS)
        {
            client.floor = client.floor.max(lowest.sequence + 1);
            self.large_bytes -= large_bytes(lowest);
            client.results.pop_front();
        }
        if self.clients.len() > MAX_CLIENTS
            && let Some((_, oldest)) = self.order.pop_first()
        {
            let results = self.clients.remove(&oldest).unwrap_or_default().results;
            self.large_bytes -= results.iter().map(large_bytes).sum::<usize>();
            self.changed.insert(oldest);
        }
        if self.large_bytes > MAX_LARGE_BYTES {
            self.shrink();
        }
    }

    fn shrink(&mut self) {
        for (_, id) in &self.order {
            let results = self.clients.get_mut(id).into_iter().flat_map(|it| &mut it.results);
            for result in results.filter(|result| large_bytes(result) > 0) {
                if self.large_bytes <= MAX_LARGE_BYTES / 2 {
                    return;
                }
                self.large_bytes -= large_bytes(result);
                result.outcome = outcome::shrink(&result.outcome);
                self.large_bytes += large_bytes(result);
                self.changed.insert(*id);
            }
        }
    }
}

impl Client {
    fn find(&self, sequence: u64) -> Result<usize, usize> {
        match self.results.back() {
            Some(highest) if sequence <= highest.sequence => {
                self.results.binary_search_by_key(&sequence, |result| result.sequence)
            }
            _ => Err(self.results.len()),
        }
    }
}

fn large_bytes(result: &StoredResult) -> usize {
    if result.outcome.len() > SMALL_BYTES { result.outcome.len() } else { 0 }
}

fn expired() -> Error {
    let message = "the write was retried after its result was dropped: it was applied earlier or \
                   never will be; read the data to find out";
    Error::new(ErrorKind::Timeout, "EXPIRED_IDENTITY", message)
}
