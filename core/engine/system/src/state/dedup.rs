//! [`DedupTable`]: the IDs and outcomes of recent requests, so that a retry gets the first result
//! and is never applied twice.
//!
//! The scheme is RIFL (Lee et al., "Implementing Linearizability at Large Scale and Low Latency",
//! SOSP 2015): a client numbers its requests and acknowledges results, which are then dropped.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorCode, Result};

use crate::outcome::{self, CommandResult};
use crate::proto::{RequestId, StoredClient, StoredResult};
use crate::storage::errors::damaged;
use crate::storage::file::File;
use crate::storage::rows::{self, Rows, Table};

/// Clients beyond this are dropped, the least recently used first.
const MAX_CLIENTS: usize = 10_000;
/// The limit on the results of a **family**: the clients whose IDs have the same high half, as
/// those of one device do. Beyond it a quarter expire: the lowest sequences of the least recently
/// used clients.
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
    /// The number of results of each family that has any.
    families: BTreeMap<u64, usize>,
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
                table.count(id, 0, results.len());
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

    /// Records the outcome of a request at the log index `index`, and drops those that it
    /// acknowledges.
    pub(crate) fn record(&mut self, index: u64, id: &RequestId, outcome: Vec<u8>) {
        let client = self.clients.entry(id.client()).or_default();
        if client.used != index {
            self.order.remove(&(std::mem::replace(&mut client.used, index), id.client()));
            self.order.insert((index, id.client()));
        }
        let before = client.results.len();
        if let Err(at) = client.find(id.sequence) {
            let result = StoredResult { sequence: id.sequence, index, outcome };
            self.large_bytes += large_bytes(&result);
            client.results.insert(at, result);
        }
        let after = client.results.len();
        self.count(id.client(), before, after);
        // A correct client never acknowledges a request that it is just sending.
        if self.raise_floor(id.client(), id.acked_below.min(id.sequence)) > MAX_RESULTS {
            self.trim_family(id.client());
        }
        if self.clients.len() > MAX_CLIENTS
            && let Some((_, oldest)) = self.order.pop_first()
        {
            self.raise_floor(oldest, u64::MAX);
            self.clients.remove(&oldest);
        }
        if self.large_bytes > MAX_LARGE_BYTES {
            self.shrink();
        }
    }

    /// Makes the requests of the client `id` below `floor` expire. Returns how many results its
    /// family has.
    fn raise_floor(&mut self, id: u128, floor: u64) -> usize {
        let client = self.clients.entry(id).or_default();
        client.floor = client.floor.max(floor);
        let expired =
            client.results.iter().take_while(|result| result.sequence < client.floor).count();
        self.large_bytes -=
            client.results.drain(..expired).map(|result| large_bytes(&result)).sum::<usize>();
        if client.results.capacity() > 64 + 4 * client.results.len() {
            client.results.shrink_to_fit();
        }
        self.changed.insert(id);
        self.count(id, expired, 0)
    }

    /// Records that the client `id` has `after` results in place of `before`. Returns those of its
    /// family.
    fn count(&mut self, id: u128, before: usize, after: usize) -> usize {
        let family = (id >> 64) as u64;
        let count = self.families.get(&family).unwrap_or(&0) + after - before;
        _ = if count == 0 {
            self.families.remove(&family)
        } else {
            self.families.insert(family, count)
        };
        count
    }

    fn trim_family(&mut self, member: u128) {
        let family = self.clients.range(member >> 64 << 64..=member | u128::from(u64::MAX));
        let family: BTreeMap<_, _> =
            family.map(|(id, client)| ((client.used, *id), client)).collect();
        let results = family.iter().flat_map(|((_, id), client)| {
            client.results.iter().map(|result| (*id, result.sequence))
        });
        // Only the last sequence of each client stays in the map.
        let expired: BTreeMap<_, _> = results.take(MAX_RESULTS / 4).collect();
        for (id, sequence) in expired {
            self.raise_floor(id, sequence.saturating_add(1));
        }
    }

    fn shrink(&mut self) {
        for (_, id) in &self.order {
            let results =
                self.clients.get_mut(id).into_iter().flat_map(|client| &mut client.results);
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
    Error::new(ErrorCode::ExpiredIdentity, message)
}
