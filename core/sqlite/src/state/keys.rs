//! Idempotency keys: the stored results of keyed writes, for clients that retry after a restart.
//! Part of the replicated format.
//!
//! All state is in two tables, created on first use and changed in the command's transaction. Keys
//! expire in arrival order, so the state is a function of the log: `_quorumlite_key_order` numbers
//! them without gaps and keeps a running total of their sizes.

use prost::Message;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{Params, Statement};
use rusqlite::{Connection, OptionalExtension, params};
use sha2::{Digest, Sha256};

use crate::runtime::internal;
use crate::state::hashing;
use crate::state::meta::{not_a_replica, to_integer};
use crate::state::record::{CommandResult, RecordMessage, RequestId};

/// How long a key is kept, in microseconds of the replicated clock.
const RETENTION_US: i64 = 24 * 3600 * 1_000_000;
/// The retention even when the table is full. New keys are refused instead.
const MIN_RETENTION_US: i64 = 600 * 1_000_000;
/// The most expired keys that one command removes, which bounds its latency. More are removed if
/// the table is full.
const EXPIRED_PER_COMMAND: u32 = 4;
/// The overhead of a key besides its result, in bytes.
const KEY_SIZE: usize = 128;
/// The longest key, in bytes.
const MAX_KEY_BYTES: usize = 255;

/// The capacity for keys. It must always be the same on all nodes.
#[derive(Debug, Clone, Copy)]
pub struct KeyLimits {
    pub keys: i64,
    pub bytes: i64,
}

impl Default for KeyLimits {
    fn default() -> Self {
        KeyLimits { keys: 1_000_000, bytes: 256 << 20 }
    }
}

/// The 128-bit hashes of an idempotency key and of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Key {
    /// The text that the caller chose.
    pub name: [u8; 16],
    /// The statements and their parameters. Zeros for a transaction, whose retry may run different
    /// statements.
    pub request: [u8; 16],
}

/// Creates the key tables if they are missing, and returns whether it did.
///
/// # Errors
/// A local failure.
pub(crate) fn prepare(conn: &Connection) -> Result<bool> {
    let exists = "SELECT 1 FROM sqlite_schema WHERE name = '_quorumlite_key_order'";
    if internal::with(conn, exists, |statement| statement.exists([]))? {
        return Ok(false);
    }
    internal::run(
        conn,
        "CREATE TABLE IF NOT EXISTS _quorumlite_keys(name BLOB PRIMARY KEY, number INTEGER NOT NULL, \
         timestamp_us INTEGER NOT NULL, log_index INTEGER NOT NULL, request BLOB NOT NULL, result BLOB NOT NULL) WITHOUT ROWID",
    )?;
    internal::run(
        conn,
        "CREATE TABLE IF NOT EXISTS _quorumlite_key_order(number INTEGER PRIMARY KEY, name BLOB NOT NULL, \
         timestamp_us INTEGER NOT NULL, total INTEGER NOT NULL)",
    )?;
    Ok(true)
}

impl Key {
    /// The key of a write with these statements.
    ///
    /// # Errors
    /// `Config` (`CONFIG_KEY`): it is empty or too long.
    pub fn of_write(key: &str, statements: &[Statement]) -> Result<Key> {
        let mut hash = Sha256::new();
        for Statement { sql, params, .. } in statements {
            hashing::update(&mut hash, hashing::TEXT, sql.as_bytes());
            match params {
                Params::Positional(values) => hash.update(hashing::hash_row(values)),
                // Empty named and positional parameters have the same hash.
                Params::Named(values) if values.is_empty() => hash.update(hashing::hash_row(&[])),
                Params::Named(values) => {
                    // Some languages pass names in random order, with or without their prefix.
                    let name = |name: &str| name.trim_start_matches([':', '@', '$']).to_owned();
                    let mut named: Vec<_> =
                        values.iter().map(|(n, value)| (name(n), value)).collect();
                    named.sort_by(|(a, _), (b, _)| a.cmp(b));
                    for (name, value) in named {
                        hashing::update(&mut hash, hashing::TEXT, name.as_bytes());
                        hash.update(hashing::hash_row(std::slice::from_ref(value)));
                    }
                }
            }
        }
        Ok(Key { request: hashing::finish_128(hash), ..Key::of_transaction(key)? })
    }

    /// The key of a transaction.
    ///
    /// # Errors
    /// As [`Key::of_write`].
    pub fn of_transaction(key: &str) -> Result<Key> {
        if !(1..=MAX_KEY_BYTES).contains(&key.len()) {
            return Err(Error::config(
                "CONFIG_KEY",
                format!(
                    "an idempotency key must have 1 to {MAX_KEY_BYTES} bytes, not {}",
                    key.len()
                ),
            ));
        }
        let name = hashing::finish_128(Sha256::new_with_prefix(key.as_bytes()));
        Ok(Key { name, request: [0; 16] })
    }

    fn is_transaction_key(&self) -> bool {
        self.request == [0; 16]
    }

    /// The result that a command with this key gets without running, if any. `now` is the command's
    /// time.
    ///
    /// # Errors
    /// A local failure.
    pub fn answer(
        &self,
        conn: &Connection,
        limits: KeyLimits,
        now: i64,
    ) -> Result<Option<CommandResult>> {
        if let Some(first) = self.find(conn, now)? {
            return Ok(Some(first));
        }
        let kept = KeyStats::load(conn)?;
        Ok((kept.exceeds(limits, 1) && kept.is_young(now)).then(|| Err(too_many_keys())))
    }

    /// The result of the first use of the key, as `conn` sees it.
    fn find(&self, conn: &Connection, now: i64) -> Result<Option<CommandResult>> {
        let sql = "SELECT log_index, request, result FROM _quorumlite_keys \
                   WHERE name = ?1 AND timestamp_us > ?2";
        let found: Option<(i64, Vec<u8>, Vec<u8>)> = internal::with(conn, sql, |s| {
            s.query_row(params![self.name, now.saturating_sub(RETENTION_US)], |r| {
                Ok((r.get(0)?, r.get(1)?, r.get(2)?))
            })
            .optional()
        })?;
        let Some((index, request, result)) = found else { return Ok(None) };
        let index = u64::try_from(index).map_err(|_| damaged())?;
        if request != self.request {
            return Ok(Some(Err(key_reused(index).with_index(index))));
        }
        if self.is_transaction_key() {
            return Ok(Some(Err(committed(index).with_index(index))));
        }
        let result = RecordMessage::decode(&result[..]).map_err(|_| damaged())?;
        Ok(Some(result.to_result(index)))
    }

    /// The error for a new transaction if this key is already used, as `conn` sees it.
    ///
    /// # Errors
    /// A local failure.
    pub fn settled(&self, conn: &Connection, now: i64) -> Result<Option<Error>> {
        let exists = "SELECT 1 FROM sqlite_schema WHERE name = '_quorumlite_keys'";
        if !internal::with(conn, exists, |s| s.exists([]))? {
            return Ok(None);
        }
        Ok(self.find(conn, now)?.and_then(Result::err))
    }

    /// Stores the result of a command that succeeded at `index` and removes old keys, in the
    /// command's transaction. [`Key::answer`] must have returned `None`.
    ///
    /// # Errors
    /// A local failure.
    pub fn store(
        &self,
        conn: &Connection,
        limits: KeyLimits,
        (index, now): (u64, i64),
        result: &CommandResult,
    ) -> Result<()> {
        let bytes = match self.is_transaction_key() {
            true => Vec::new(),
            false => {
                let anonymous = RequestId { client: 0, sequence: 0, acked_below: 0 };
                RecordMessage::new(&anonymous, None, result, 0, false).encode_to_vec()
            }
        };
        let before = KeyStats::load(conn)?;
        let size = i64::try_from(KEY_SIZE + bytes.len()).unwrap_or(i64::MAX);
        let (number, total) = (before.last + 1, before.total + size);
        let index = to_integer(index)?;
        internal::with(
            conn,
            "REPLACE INTO _quorumlite_keys VALUES (?1, ?2, ?3, ?4, ?5, ?6)",
            |s| s.execute(params![self.name, number, now, index, self.request, bytes]),
        )?;
        internal::with(conn, "INSERT INTO _quorumlite_key_order VALUES (?1, ?2, ?3, ?4)", |s| {
            s.execute(params![number, self.name, now, total])
        })?;
        for removed in 0.. {
            let kept = KeyStats::load(conn)?;
            let expired = removed < EXPIRED_PER_COMMAND && kept.age(now) >= RETENTION_US;
            let too_many = kept.exceeds(limits, 0) && !kept.is_young(now);
            if kept.first == number || !(expired || too_many) {
                break;
            }
            kept.remove_oldest(conn)?;
        }
        Ok(())
    }
}

/// A summary of `_quorumlite_key_order`. All zeros if it is empty.
#[derive(Default)]
struct KeyStats {
    first: i64,
    last: i64,
    oldest_us: i64,
    /// The running total of sizes up to and including the oldest key.
    total_before: i64,
    /// The running total including the newest key.
    total: i64,
}

impl KeyStats {
    fn load(conn: &Connection) -> Result<KeyStats> {
        let row = |order: &str| -> Result<Option<(i64, i64, i64)>> {
            let sql = format!(
                "SELECT number, timestamp_us, total FROM _quorumlite_key_order ORDER BY number {order} LIMIT 1"
            );
            internal::with(conn, &sql, |s| {
                s.query_row([], |r| Ok((r.get(0)?, r.get(1)?, r.get(2)?))).optional()
            })
        };
        let (Some((first, oldest_us, total_before)), Some((last, _, total))) =
            (row("ASC")?, row("DESC")?)
        else {
            return Ok(KeyStats::default());
        };
        Ok(KeyStats { first, last, oldest_us, total_before, total })
    }

    /// Whether `more` additional keys would exceed the limits.
    fn exceeds(&self, limits: KeyLimits, more: i64) -> bool {
        let keys = if self.last == 0 { 0 } else { self.last - self.first + 1 };
        keys + more > limits.keys || self.total - self.total_before > limits.bytes
    }

    /// The age of the oldest key. It can be negative if the clock was set back.
    fn age(&self, now: i64) -> i64 {
        now.saturating_sub(self.oldest_us)
    }

    /// Whether the oldest key is within the minimum retention. A key with a negative age is not, or
    /// it could block new keys for years.
    fn is_young(&self, now: i64) -> bool {
        (0..MIN_RETENTION_US).contains(&self.age(now))
    }

    fn remove_oldest(&self, conn: &Connection) -> Result<()> {
        // A reused key has a new number, and stays.
        let sql = "DELETE FROM _quorumlite_keys WHERE number = ?1 AND name = \
                   (SELECT name FROM _quorumlite_key_order WHERE number = ?1)";
        internal::with(conn, sql, |s| s.execute([self.first]))?;
        let sql = "DELETE FROM _quorumlite_key_order WHERE number = ?1";
        internal::with(conn, sql, |s| s.execute([self.first]))?;
        Ok(())
    }
}

fn key_reused(index: u64) -> Error {
    Error::config(
        "CONFIG_KEY_REUSED",
        format!(
            "the idempotency key was used before, at log index {index}, for a write with different SQL \
             or parameters. That write was applied and this one was not: reuse a key only for retries"
        ),
    )
}

fn committed(index: u64) -> Error {
    Error::config(
        "CONFIG_KEY_COMMITTED",
        format!(
            "the transaction with this idempotency key has already committed, at log index \
             {index}: this attempt changed nothing"
        ),
    )
}

fn too_many_keys() -> Error {
    Error::new(
        ErrorKind::Busy,
        "BUSY_KEYS",
        "the cluster has reached its limit of idempotency keys, and none is older than 10 \
         minutes: use fewer keys, or retry later",
    )
}

fn damaged() -> Error {
    not_a_replica("a stored idempotency key is damaged")
}
