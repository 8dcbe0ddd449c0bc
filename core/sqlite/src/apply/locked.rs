//! [`Locked`]: the commands of a transaction that holds the write lock.
//!
//! Such a transaction sends only its writes, and names the data version on which it ran. On that
//! version its reads would return the same rows again. On any other it is refused, so neither a
//! lost lease nor a failed predecessor can cause a wrong commit.
//!
//! A large transaction sends most of its statements ahead in chunks. They wait in an internal
//! table, so restarts, snapshots and backups need no special handling. The next write drops that
//! table, whether it is their commit or not.

use std::sync::Arc;

use bytes::Bytes;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::Statement;
use rusqlite::{Connection, params};

use crate::apply::step::Step;
use crate::runtime::internal;
use crate::state::meta;
use crate::state::meta::Applied;

/// The meta keys of the stored chunks: their transaction's version, and their number.
const OWNER: &str = "chunks_owner";
const COUNT: &str = "chunks_count";
/// A chunk is stored in rows of this many bytes, because it may exceed SQLite's limit for one.
const PART_BYTES: usize = 4 << 20;
/// The rowids reserved for each chunk.
const PARTS: i64 = 16;

/// Consecutive statements of a transaction, with one step each.
pub type Chunk = (Arc<[Statement]>, Vec<Step>);

/// What a command from the holder of the write lock has in addition.
#[derive(Debug, Clone)]
pub struct Locked {
    /// The [`Applied::data_version`] on which the transaction ran.
    pub base: u64,
    /// The data version after its commit.
    pub version: u64,
    /// The number of chunks sent before this command.
    pub chunks: u32,
    /// The budget steps that speculative execution used.
    pub used_steps: u64,
    /// The next chunk, if this command stores one. Otherwise it is the commit.
    pub chunk: Option<Bytes>,
    /// Decodes a chunk. The encoding belongs to the log.
    pub decode: fn(&[u8]) -> Result<Chunk>,
}

impl Locked {
    /// The error for this command if the data has changed or one of its chunks is missing.
    pub(crate) fn refusal(&self, conn: &Connection, applied: &Applied) -> Result<Option<Error>> {
        let is_on_base =
            applied.data_version == self.base || InjectedBug::IgnoreBaseVersion.is_active();
        let has_chunks = self.chunks == 0
            || meta::integer(conn, OWNER)? == Some(self.version.cast_signed())
                && meta::integer(conn, COUNT)? == Some(self.chunks.into());
        Ok((!(applied.has_write_lock() && is_on_base && has_chunks)).then(Locked::conflict))
    }

    /// The error for a transaction whose base version is not the current one.
    pub fn conflict() -> Error {
        Error::new(
            ErrorKind::Conflict,
            "CONFLICT",
            "the transaction saw stale data: its node lost the write lock while it was \
             unreachable, or the transaction before it failed to commit. Nothing was applied: run \
             the transaction again",
        )
    }

    /// The step budget, given that of an ordinary command. The statements are known to end, and
    /// the first attempt gets only half.
    pub(crate) fn budget(&self, ordinary: u64) -> u64 {
        ordinary.saturating_add(self.used_steps.saturating_mul(4))
    }

    /// Stores `chunk`. The first one replaces the chunks of any other transaction.
    pub(crate) fn store(&self, conn: &Connection, chunk: &[u8]) -> Result<()> {
        if self.chunks == 0 {
            discard_chunks(conn)?;
            let table = "CREATE TABLE _quorumlite_chunks(part INTEGER PRIMARY KEY, \
                         crc INTEGER NOT NULL, bytes BLOB NOT NULL)";
            internal::run(conn, table)?;
            meta::put(conn, OWNER, self.version.cast_signed())?;
        }
        let number = i64::from(self.chunks);
        for (part, bytes) in (number * PARTS..).zip(chunk.chunks(PART_BYTES)) {
            internal::with(conn, "INSERT INTO _quorumlite_chunks VALUES (?1, ?2, ?3)", |insert| {
                insert.execute(params![part, crc32c::crc32c(bytes), bytes])
            })?;
        }
        meta::put(conn, COUNT, number + 1)
    }

    /// Reads a stored chunk. The outer error is a local failure; the inner is the same on all nodes.
    pub(crate) fn load(&self, conn: &Connection, number: u32) -> Result<Result<Chunk>> {
        let sql = "SELECT crc, bytes FROM _quorumlite_chunks WHERE part >= ?1 AND part < ?2 ORDER BY part";
        let first = i64::from(number) * PARTS;
        let (mut chunk, mut is_intact) = (Vec::new(), true);
        internal::with(conn, sql, |select| {
            let mut parts = select.query([first, first + PARTS])?;
            while let Some(part) = parts.next()? {
                let bytes = part.get_ref(1)?.as_blob()?;
                is_intact &= crc32c::crc32c(bytes) == part.get::<_, u32>(0)?;
                chunk.extend_from_slice(bytes);
            }
            Ok(())
        })?;
        if !is_intact || chunk.is_empty() {
            return Err(meta::not_a_replica("a chunk of a large transaction is damaged"));
        }
        Ok((self.decode)(&chunk))
    }
}

/// Whether any chunks are stored.
pub(crate) fn has_chunks(conn: &Connection) -> Result<bool> {
    Ok(meta::integer(conn, OWNER)?.is_some())
}

pub(crate) fn discard_chunks(conn: &Connection) -> Result<()> {
    internal::drop_table(conn, "_quorumlite_chunks")?;
    let sql = "DELETE FROM _quorumlite_meta WHERE key IN (?1, ?2)";
    internal::with(conn, sql, |delete| delete.execute([OWNER, COUNT])).map(drop)
}
