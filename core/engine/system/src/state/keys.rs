//! Idempotency keys: the stored results of keyed writes, for clients that retry after a restart.
//! Each belongs to one database. They expire in the order of their arrival.

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::statement::{Params, Statement};
use quorumlite_base::value::Value;
use sha2::{Digest, Sha256};

use crate::outcome::{self, CommandResult};
use crate::proto::{KeyArrival, KeyTotals, StoredKey};
use crate::storage::errors::damaged;
use crate::storage::rows::{Rows, Table};

/// How long a key is kept, in microseconds of log time.
const RETENTION_US: i64 = 24 * 3600 * 1_000_000;
/// The retention even when there are too many. New keys are refused instead.
const MIN_RETENTION_US: i64 = 600 * 1_000_000;
const MAX_KEYS: u64 = 1_000_000;
const MAX_BYTES: u64 = 256 << 20;
/// The most expired keys that a new one removes, unless there are too many.
const EXPIRED_PER_KEY: u32 = 4;
/// What a key counts besides its result, in bytes.
const OVERHEAD: usize = 128;
const MAX_KEY_BYTES: usize = 255;

/// The 128-bit hashes of an idempotency key and of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Key {
    /// The text that the caller chose.
    pub name: [u8; 16],
    /// The statements and their parameters. Zeros for a transaction, whose retry may run others.
    pub request: [u8; 16],
}

impl Key {
    /// The key of a write with these statements.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`): it is empty or too long.
    pub fn of_write(key: &str, statements: &[Statement]) -> Result<Key> {
        let mut hash = Sha256::new();
        for Statement { sql, params, .. } in statements {
            hash_bytes(&mut hash, b's', sql.as_bytes());
            match params {
                Params::Positional(values) => {
                    for value in values {
                        hash_value(&mut hash, value);
                    }
                }
                Params::Named(values) => {
                    // Some languages pass names in random order, with or without their prefix.
                    let named = values.iter();
                    let named = named
                        .map(|(name, value)| (name.trim_start_matches([':', '@', '$']), value));
                    let mut named: Vec<_> = named.collect();
                    named.sort_by_key(|(name, _)| *name);
                    for (name, value) in named {
                        hash_bytes(&mut hash, b':', name.as_bytes());
                        hash_value(&mut hash, value);
                    }
                }
            }
        }
        Ok(Key { request: finish(hash), ..Key::of_transaction(key)? })
    }

    /// The key of a transaction.
    ///
    /// # Errors
    /// As [`Key::of_write`].
    pub fn of_transaction(key: &str) -> Result<Key> {
        if !(1..=MAX_KEY_BYTES).contains(&key.len()) {
            let message = format!(
                "an idempotency key must have 1 to {MAX_KEY_BYTES} bytes, not {}",
                key.len()
            );
            return Err(Error::invalid(message));
        }
        Ok(Key { name: finish(Sha256::new_with_prefix(key)), request: [0; 16] })
    }

    /// Its form in a receipt.
    pub fn to_bytes(self) -> Vec<u8> {
        [self.name, self.request].concat()
    }

    /// The inverse of [`Key::to_bytes`].
    pub fn from_bytes(bytes: &[u8]) -> Option<Key> {
        let (name, request) = bytes.split_first_chunk()?;
        Some(Key { name: *name, request: request.try_into().ok()? })
    }

    fn row(&self, database: &str) -> Vec<u8> {
        Table::Keys.named([&self.name, database.as_bytes()].concat())
    }

    /// The answer to a request with this key, if that was used before.
    pub(crate) fn answer(
        &self,
        rows: &Rows,
        database: &str,
        now_us: i64,
    ) -> Result<Option<CommandResult>> {
        let stored = rows.get::<StoredKey>(&self.row(database))?;
        let stored =
            stored.filter(|stored| stored.timestamp_us > now_us.saturating_sub(RETENTION_US));
        let floor =
            stored.as_ref().map_or(Ok(None), |_| rows.get(&Table::KeyFloors.named(database)))?;
        let stored = stored.filter(|stored| Some(stored.index) >= floor);
        Ok(stored.map(|StoredKey { index, request, outcome, .. }| match () {
            () if request != self.request => Err(reused(index)),
            () if self.request == [0; 16] => Err(committed(index)),
            () => outcome::decode(&outcome, index),
        }))
    }

    /// Stores the `outcome` of a request that has succeeded at `index`, and removes old keys.
    pub(crate) fn store(
        &self,
        rows: &Rows,
        totals: &mut KeyTotals,
        (database, index, timestamp_us): (&str, u64, i64),
        outcome: &[u8],
    ) -> Result<()> {
        let outcome = if self.request == [0; 16] { Vec::new() } else { outcome.to_vec() };
        let number = totals.end;
        let row = self.row(database);
        let request = self.request.to_vec();
        let bytes = (OVERHEAD + outcome.len()) as u64;
        rows.put(row.clone(), &StoredKey { number, timestamp_us, index, request, outcome });
        rows.put(Table::KeyArrivals.key(&[number]), &KeyArrival { row, timestamp_us, bytes });
        if totals.first == number {
            totals.oldest_us = timestamp_us;
        }
        totals.end = number + 1;
        totals.bytes += bytes;
        for removed in 0.. {
            let has_expired = removed < EXPIRED_PER_KEY && totals.age(timestamp_us) >= RETENTION_US;
            let is_surplus = totals.exceeds(0) && !totals.is_young(timestamp_us);
            if totals.first == number || !(has_expired || is_surplus) {
                break;
            }
            totals.remove_oldest(rows)?;
        }
        rows.put(Table::KeyTotals.key(&[]), totals);
        Ok(())
    }
}

/// Frees the keys that were used on `database` before the log `index`. Their rows expire as usual.
pub(crate) fn forget(rows: &Rows, database: &str, index: u64) {
    rows.put(Table::KeyFloors.named(database), &index);
}

impl KeyTotals {
    /// The error for a new key, if there is no room for it.
    pub(crate) fn refusal(&self, now_us: i64) -> Option<Error> {
        let message = "the cluster has reached its limit of idempotency keys, and none is older \
                       than 10 minutes: use fewer keys, or retry later";
        let is_full = self.exceeds(1) && self.is_young(now_us);
        is_full.then(|| Error::new(ErrorCode::BusyLimit, message))
    }

    fn exceeds(&self, more: u64) -> bool {
        self.end - self.first + more > MAX_KEYS || self.bytes > MAX_BYTES
    }

    fn age(&self, now_us: i64) -> i64 {
        now_us.saturating_sub(self.oldest_us)
    }

    /// After the clock was set back, the age is negative. Such a key must not block others for
    /// years.
    fn is_young(&self, now_us: i64) -> bool {
        (0..MIN_RETENTION_US).contains(&self.age(now_us))
    }

    /// It must not be the only key.
    fn remove_oldest(&mut self, rows: &Rows) -> Result<()> {
        let arrival = |number| {
            let arrival = rows.get::<KeyArrival>(&Table::KeyArrivals.key(&[number]))?;
            arrival.ok_or_else(|| damaged("an idempotency key is missing"))
        };
        let oldest = arrival(self.first)?;
        let next = arrival(self.first + 1)?;
        // A key that was used again has a new number, and stays.
        if rows.get::<StoredKey>(&oldest.row)?.is_some_and(|key| key.number == self.first) {
            rows.delete(oldest.row);
        }
        rows.delete(Table::KeyArrivals.key(&[self.first]));
        self.first += 1;
        self.oldest_us = next.timestamp_us;
        self.bytes -= oldest.bytes;
        Ok(())
    }
}

fn hash_value(hash: &mut Sha256, value: &Value) {
    match value {
        Value::Null => hash_bytes(hash, b'n', &[]),
        Value::Integer(number) => hash_bytes(hash, b'i', &number.to_le_bytes()),
        Value::Real(number) => hash_bytes(hash, b'r', &number.to_le_bytes()),
        Value::Text(text) => hash_bytes(hash, b't', text.as_bytes()),
        Value::Blob(bytes) => hash_bytes(hash, b'b', bytes),
    }
}

fn hash_bytes(hash: &mut Sha256, tag: u8, bytes: &[u8]) {
    hash.update([tag]);
    hash.update((bytes.len() as u64).to_le_bytes());
    hash.update(bytes);
}

fn finish(hash: Sha256) -> [u8; 16] {
    let hash = hash.finalize();
    std::array::from_fn(|at| hash[at])
}

fn reused(index: u64) -> Error {
    let message = format!(
        "the idempotency key was used before, at log index {index}, for a write with different SQL \
         or parameters. That write was applied and this one was not: reuse a key only for retries"
    );
    Error::new(ErrorCode::ConfigKeyReused, message).with_index(index)
}

fn committed(index: u64) -> Error {
    let message = format!(
        "the transaction with this idempotency key has already committed, at log index {index}: \
         this attempt changed nothing"
    );
    Error::new(ErrorCode::AlreadyCommitted, message).with_index(index)
}
