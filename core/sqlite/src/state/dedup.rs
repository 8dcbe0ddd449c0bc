//! [`DedupTable`]: the request IDs and results of recent commands, so that a retry gets the first
//! result and is never applied twice.
//!
//! The scheme is RIFL (Lee et al., "Implementing Linearizability at Large Scale and Low Latency",
//! SOSP 2015): a client numbers its commands and acknowledges results, which are then dropped. The
//! table is a pure function of the log, independent of batching, restarts and snapshots. Its
//! in-memory state can be rebuilt from `_quorumlite_recent`:
//!
//! * The command that raised a client's floor has a sequence at or above it, so its record lasts as
//!   long as the floor.
//! * A client's last command lasts as long as the client, which gives the order of use.
//! * An evicted client returns as a new incarnation, identified by the position of its first
//!   command. Records of older incarnations are ignored.
//! * Dead rows are deleted lazily. On loading, the same limits drop their records again.

use std::collections::hash_map::Entry as MapEntry;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use foldhash::fast::RandomState;
use prost::Message;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::{Connection, OptionalExtension, params};

use crate::runtime::{error, internal};
use crate::state::client::{Client, Results};
use crate::state::keys::KeyLimits;
use crate::state::meta::{Applied, damaged_dedup_row, not_a_replica, to_integer};
use crate::state::record::{
    CommandPosition, CommandResult, RecordMessage, RequestId, RowHeads, RowMessage,
};

/// Dead rows are deleted in groups of this size, which saves most transactions a page write.
const DEAD_ROWS: usize = 64;
/// A row larger than this, in bytes, is deleted as soon as it has no kept result.
const LARGE_ROW: usize = 16 << 10;

/// The table's capacity. It must be the same on all nodes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// Clients beyond this are dropped, the least recently used first.
    pub clients: usize,
    /// Results of one client beyond this are dropped, the lowest sequence first.
    pub results_per_client: usize,
    /// The limits for idempotency keys.
    pub keys: KeyLimits,
}

impl Default for Limits {
    fn default() -> Self {
        Limits { clients: 10_000, results_per_client: 16_384, keys: KeyLimits::default() }
    }
}

/// The result of looking up a request ID.
#[derive(Debug, PartialEq)]
pub(crate) enum Lookup {
    /// The command is new and must be applied.
    New,
    /// The command succeeded or failed at this position, and its result is stored.
    Stored(CommandPosition),
    /// The result was acknowledged or dropped. The command must not be applied.
    Expired,
}

/// An undo record for the open transaction.
#[derive(Debug)]
enum Undo {
    Created(u128),
    Dropped(u128, Box<Client>),
    Recorded { client: u128, sequence: u64, last: CommandPosition, floor: u64 },
    Removed { client: u128, sequence: u64, position: CommandPosition },
}

/// A row of the open transaction.
#[derive(Debug, Default)]
struct Pending {
    /// Its records, as in a [`RowMessage`].
    records: Vec<u8>,
    /// The size of the records in bytes, without tags and length prefixes.
    size: usize,
    /// The number of records.
    slots: u32,
    /// The number of live records.
    live: u32,
    /// The client of the last record.
    last_client: Option<u128>,
}

/// Changes belong to the writer's open transaction until
/// [`DedupTable::committed`] or [`DedupTable::rolled_back`].
#[derive(Debug)]
pub(crate) struct DedupTable {
    limits: Limits,
    clients: HashMap<u128, Client, RandomState>,
    /// The eviction queue, ordered by [`Client::queued`].
    order: BTreeMap<CommandPosition, u128>,
    /// The number of live results in each row; never 0.
    rows: BTreeMap<u64, u32>,
    /// Rows of the open transaction that are not in the table yet.
    pending: BTreeMap<u64, Pending>,
    /// Rows without live results.
    dead: BTreeSet<u64>,
    /// Rows of the table that are larger than [`LARGE_ROW`].
    large: BTreeSet<u64>,
    /// The open transaction deletes the dead rows.
    sweeping: bool,
    undo: Vec<Undo>,
    /// The last row read, cached because retries arrive in groups.
    looked_up: Option<(u64, RowMessage)>,
}

impl DedupTable {
    /// Reads the table.
    pub(crate) fn load(conn: &Connection, limits: Limits) -> Result<DedupTable> {
        let mut records: HashMap<u128, Vec<(RequestId, CommandPosition)>> = HashMap::new();
        let mut since: HashMap<u128, CommandPosition> = HashMap::new();
        let mut on_disk = BTreeSet::new();
        let mut large = BTreeSet::new();
        let sql = "SELECT log_index, results FROM _quorumlite_recent ORDER BY log_index";
        let mut statement = conn.prepare(sql).map_err(error::internal)?;
        let mut rows = statement.query([]).map_err(error::internal)?;
        while let Some(row) = rows.next().map_err(error::internal)? {
            let index: i64 = row.get(0).map_err(error::internal)?;
            let index =
                u64::try_from(index).map_err(|_| not_a_replica("a log index in it is negative"))?;
            let bytes = row.get_ref(1).map_err(error::internal)?;
            let bytes = bytes.as_blob().map_err(|_| damaged_dedup_row(index))?;
            let heads = RowHeads::decode(bytes).map_err(|_| damaged_dedup_row(index))?;
            on_disk.insert(index);
            if bytes.len() > LARGE_ROW {
                large.insert(index);
            }
            for (slot, (request_id, first_seen)) in (0..).zip(heads.request_ids()) {
                // A later incarnation invalidates the client's earlier records.
                let newest = since.entry(request_id.client).or_insert(first_seen);
                if first_seen > *newest {
                    *newest = first_seen;
                    records.remove(&request_id.client);
                }
                if first_seen == *newest {
                    let of_client = records.entry(request_id.client).or_default();
                    of_client.push((request_id, CommandPosition { index, slot }));
                }
            }
        }

        let mut dedup = DedupTable {
            limits,
            clients: HashMap::default(),
            order: BTreeMap::new(),
            rows: BTreeMap::new(),
            pending: BTreeMap::new(),
            dead: BTreeSet::new(),
            large,
            sweeping: false,
            undo: Vec::new(),
            looked_up: None,
        };
        records.retain(|_, _| !InjectedBug::DeduplicateInMemoryOnly.is_active());
        for (id, records) in records {
            let Some(&(_, first)) = records.first() else { continue };
            let first_seen = since.get(&id).copied().unwrap_or(first);
            let (mut last, mut floor, mut results) = (first, 0, Results::default());
            for (request_id, position) in records {
                last = last.max(position);
                floor = floor.max(request_id.acked_below);
                results.insert(request_id.sequence, position);
            }
            let mut client = Client { since: first_seen, last, queued: last, floor, results };
            while client.has_too_many(limits.results_per_client) {
                client.results.pop_first();
            }
            dedup.order.insert(client.queued, id);
            dedup.clients.insert(id, client);
        }
        while dedup.clients.len() > limits.clients {
            let Some((_, id)) = dedup.order.pop_first() else { break };
            dedup.clients.remove(&id);
        }
        for client in dedup.clients.values() {
            for (_, position) in client.results.iter() {
                *dedup.rows.entry(position.index).or_default() += 1;
            }
        }
        dedup.dead = on_disk.into_iter().filter(|i| !dedup.rows.contains_key(i)).collect();
        Ok(dedup)
    }

    pub(crate) fn limits(&self) -> Limits {
        self.limits
    }

    /// Looks up a request ID.
    pub(crate) fn lookup(&self, request_id: &RequestId) -> Lookup {
        let Some(client) = self.clients.get(&request_id.client) else { return Lookup::New };
        if let Some(position) = client.results.get(request_id.sequence) {
            return Lookup::Stored(position);
        }
        let full = client.results.len() >= self.limits.results_per_client;
        let lowest = client.results.first().map_or(0, |(sequence, _)| sequence);
        if request_id.sequence < client.floor || (full && request_id.sequence < lowest) {
            Lookup::Expired
        } else {
            Lookup::New
        }
    }

    /// The result that was recorded at `position`.
    pub(crate) fn result(
        &mut self,
        conn: &Connection,
        position: CommandPosition,
    ) -> Result<CommandResult> {
        let slot = usize::try_from(position.slot).unwrap_or(usize::MAX);
        let known = self.looked_up.take();
        // A row of the open transaction may have grown since it was cached.
        let known =
            known.filter(|(index, row)| *index == position.index && slot < row.records.len());
        let row = match (known, self.pending.get(&position.index)) {
            (Some((_, row)), _) => row,
            (None, Some(pending)) => RowMessage::decode(&pending.records[..])
                .map_err(|_| damaged_dedup_row(position.index))?,
            (None, None) => read_row(conn, position.index)?,
        };
        let (_, row) = self.looked_up.insert((position.index, row));
        Ok(row
            .records
            .get(slot)
            .ok_or_else(|| damaged_dedup_row(position.index))?
            .to_result(position.index))
    }

    /// Records a command that [`DedupTable::lookup`] reported as new, and drops the results that it
    /// acknowledges. `index` is the entry's log index; entries must come in ascending order.
    pub(crate) fn record(
        &mut self,
        index: u64,
        request_id: &RequestId,
        result: &CommandResult,
        is_transaction: bool,
    ) {
        let pending = self.pending.entry(index).or_default();
        let position = CommandPosition { index, slot: pending.slots };
        // A correct client never acknowledges a command that it is just sending.
        let acked_below = request_id.acked_below.min(request_id.sequence);
        let request_id = RequestId { acked_below, ..*request_id };

        let client = match self.clients.entry(request_id.client) {
            MapEntry::Vacant(e) => {
                self.undo.push(Undo::Created(request_id.client));
                self.order.insert(position, request_id.client);
                let results = Results::default();
                e.insert(Client {
                    since: position,
                    last: position,
                    queued: position,
                    floor: 0,
                    results,
                })
            }
            MapEntry::Occupied(e) => {
                let client = e.into_mut();
                self.undo.push(Undo::Recorded {
                    client: request_id.client,
                    sequence: request_id.sequence,
                    last: client.last,
                    floor: client.floor,
                });
                client
            }
        };
        client.last = position;
        client.floor = client.floor.max(acked_below);
        client.results.insert(request_id.sequence, position);

        let same_client = pending.last_client.replace(request_id.client) == Some(request_id.client);
        let since = (!same_client).then_some(client.since);
        let record = RecordMessage::new(&request_id, since, result, pending.size, is_transaction);
        pending.size += record.append_to(&mut pending.records);
        pending.slots += 1;
        pending.live += 1;
        while client.has_too_many(self.limits.results_per_client)
            && let Some((sequence, position)) = client.results.pop_first()
        {
            self.undo.push(Undo::Removed { client: request_id.client, sequence, position });
            drop_result(&mut self.pending, &mut self.rows, &mut self.dead, position.index);
        }
        if self.clients.len() > self.limits.clients {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) {
        while let Some((queued, id)) = self.order.pop_first() {
            let Some(client) = self.clients.get_mut(&id) else { continue };
            if client.last > queued {
                client.queued = client.last;
                self.order.insert(client.queued, id);
                continue;
            }
            let Some(client) = self.clients.remove(&id) else { continue };
            for (_, position) in client.results.iter() {
                drop_result(&mut self.pending, &mut self.rows, &mut self.dead, position.index);
            }
            self.undo.push(Undo::Dropped(id, Box::new(client)));
            break;
        }
    }

    /// Writes the changes in the caller's transaction. Returns whether a row records the position
    /// of `applied`; if not, the caller must store it.
    pub(crate) fn store(&mut self, conn: &Connection, applied: &Applied) -> Result<bool> {
        if self.dead.len() >= DEAD_ROWS || self.large.iter().any(|i| self.dead.contains(i)) {
            self.sweep(conn)?;
        }
        let mut position_in_dedup_table = false;
        for (index, pending) in &mut self.pending {
            if pending.live == 0 {
                continue;
            }
            let bytes = &mut pending.records;
            if let Some(position) = applied.position
                && position.index == *index
            {
                let Applied { timestamp_us, data_version, digest, .. } = *applied;
                let end = RowMessage {
                    records: Vec::new(),
                    term: position.term,
                    timestamp_us,
                    data_version,
                    digest,
                };
                bytes.extend(end.encode_to_vec());
                position_in_dedup_table = true;
            }
            let key = to_integer(*index)?;
            if bytes.len() > LARGE_ROW {
                self.large.insert(*index);
            }
            internal::with(conn, "INSERT INTO _quorumlite_recent VALUES (?1, ?2)", |s| {
                s.execute(params![key, &bytes[..]])
            })?;
        }
        Ok(position_in_dedup_table)
    }

    /// Deletes the dead rows.
    fn sweep(&mut self, conn: &Connection) -> Result<()> {
        self.sweeping = true;
        let mut dead = self.dead.iter().copied().peekable();
        while let Some(first) = dead.next() {
            // Use one DELETE for each run of adjacent rows.
            let mut last = first;
            while let Some(&next) = dead.peek()
                && self.rows.range(first..=next).next().is_none()
            {
                last = next;
                dead.next();
            }
            let (first, last) = (to_integer(first)?, to_integer(last)?);
            internal::with(
                conn,
                "DELETE FROM _quorumlite_recent WHERE log_index BETWEEN ?1 AND ?2",
                |s| s.execute([first, last]),
            )?;
        }
        Ok(())
    }

    /// Finalizes the changes of a committed transaction.
    pub(crate) fn committed(&mut self) {
        let pending = std::mem::take(&mut self.pending);
        let kept = pending.into_iter().map(|(index, pending)| (index, pending.live));
        self.rows.extend(kept.filter(|(_, live)| *live > 0));
        if std::mem::take(&mut self.sweeping) {
            self.large.retain(|index| !self.dead.contains(index));
            self.dead.clear();
        }
        self.looked_up = None;
        self.undo.clear();
    }

    /// Undoes the changes of a rolled-back transaction.
    pub(crate) fn rolled_back(&mut self) {
        let pending = std::mem::take(&mut self.pending);
        for index in pending.keys() {
            self.large.remove(index);
        }
        self.sweeping = false;
        self.looked_up = None;
        let mut keep = |position: CommandPosition| {
            if !pending.contains_key(&position.index) {
                self.dead.remove(&position.index);
                *self.rows.entry(position.index).or_default() += 1;
            }
        };
        while let Some(undo) = self.undo.pop() {
            match undo {
                Undo::Created(id) => {
                    if let Some(client) = self.clients.remove(&id) {
                        self.order.remove(&client.queued);
                    }
                }
                Undo::Dropped(id, client) => {
                    client.results.iter().for_each(|(_, position)| keep(position));
                    self.order.insert(client.queued, id);
                    self.clients.insert(id, *client);
                }
                Undo::Recorded { client: id, sequence, last, floor } => {
                    let Some(client) = self.clients.get_mut(&id) else { continue };
                    client.results.remove(sequence);
                    (client.last, client.floor) = (last, floor);
                    if client.queued > last {
                        self.order.remove(&client.queued);
                        client.queued = last;
                        self.order.insert(last, id);
                    }
                }
                Undo::Removed { client, sequence, position } => {
                    keep(position);
                    if let Some(client) = self.clients.get_mut(&client) {
                        client.results.insert(sequence, position);
                    }
                }
            }
        }
    }

    /// Every stored result with its request ID and position, for comparing replicas.
    #[cfg(test)]
    pub(crate) fn kept(&mut self, conn: &Connection) -> Vec<String> {
        let mut clients: Vec<_> = self.clients.clone().into_iter().collect();
        clients.sort_by_key(|(id, _)| *id);
        let mut all = Vec::new();
        for (id, client) in clients {
            for (sequence, position) in client.results.iter() {
                let result = self.result(conn, position).unwrap();
                all.push(format!("{id} {sequence} {position:?} {result:?}"));
            }
        }
        all
    }

    /// Whether both tables are equivalent, for comparing a reloaded table with a live one.
    #[cfg(test)]
    pub(crate) fn same_as(&self, other: &DedupTable) -> bool {
        // A floor below the lowest kept result of a full client has no effect, see `lookup`.
        let view = |r: &DedupTable| {
            let mut clients: Vec<_> = r
                .clients
                .iter()
                .map(|(id, c)| {
                    let mut c = c.clone();
                    if c.results.len() >= r.limits.results_per_client {
                        let lowest = c.results.first().map_or(0, |(sequence, _)| sequence);
                        c.floor = c.floor.max(lowest);
                    }
                    assert!(r.order.get(&c.queued) == Some(id) && c.queued <= c.last);
                    c.queued = c.last;
                    (*id, c)
                })
                .collect();
            clients.sort_by_key(|(id, _)| *id);
            clients
        };
        view(self) == view(other)
            && self.order.len() == other.order.len()
            && self.rows == other.rows
    }
}

/// Decrements the live count of row `index`.
fn drop_result(
    pending: &mut BTreeMap<u64, Pending>,
    rows: &mut BTreeMap<u64, u32>,
    dead: &mut BTreeSet<u64>,
    index: u64,
) {
    if let Some(pending) = pending.get_mut(&index) {
        pending.live -= 1;
    } else if let Some(live) = rows.get_mut(&index) {
        *live -= 1;
        if *live == 0 {
            rows.remove(&index);
            dead.insert(index);
        }
    }
}

/// The error for a retry whose result is no longer stored.
pub(crate) fn expired() -> Error {
    Error::new(
        ErrorKind::Timeout,
        "EXPIRED_IDENTITY",
        "the write was retried after its result was dropped: it was applied earlier or never will \
         be; read the data to find out",
    )
}

fn read_row(conn: &Connection, index: u64) -> Result<RowMessage> {
    let key = to_integer(index)?;
    let sql = "SELECT results FROM _quorumlite_recent WHERE log_index = ?1";
    let bytes: Option<Vec<u8>> =
        internal::with(conn, sql, |s| s.query_row([key], |r| r.get(0)).optional())?;
    RowMessage::decode(&bytes.ok_or_else(|| damaged_dedup_row(index))?[..])
        .map_err(|_| damaged_dedup_row(index))
}
