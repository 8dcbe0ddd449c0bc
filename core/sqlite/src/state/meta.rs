//! [`Applied`]: the state machine's position in the log. It is stored in the last row of the
//! deduplication table, or in `_quorumlite_meta` if the last entry has no row there.

use bytes::Bytes;
use prost::Message;
use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::types::Value as SqlValue;
use rusqlite::{Connection, OptionalExtension, ToSql, params};

use crate::feature_versions::{
    FIRST_FEATURE_VERSION, MAINTENANCE_FEATURE_VERSION, WRITE_LOCK_FEATURE_VERSION,
};
use crate::runtime::internal;
use crate::runtime::internal::node_error;
use crate::state::hashing::chain;
use crate::state::record::{CommandResult, RowHeads};

/// The layout of the internal tables that this version writes.
pub(crate) const FORMAT_VERSION: i64 = 1;
/// The format once the feature version is raised. Builds without feature versions reject it.
const WITH_FEATURE_VERSION: i64 = 2;

/// A log ID: an entry's term and index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The term of the leader that proposed the entry.
    pub term: u64,
    /// The log index; 1 for the first entry that a client can write.
    pub index: u64,
}

/// A database's position in the log, written in the same transaction as the data.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Applied {
    /// The last entry applied; none in a database that has seen no log.
    pub position: Option<Position>,
    /// The log position and opaque bytes of the last applied membership.
    pub membership: Option<(Option<Position>, Bytes)>,
    /// The last command's time, in microseconds since 1970 (UTC). Only a clock reset lowers it.
    pub timestamp_us: i64,
    /// The entries whose commands were voided before they were applied, in ascending order.
    pub voided: Vec<u64>,
    /// The active feature version, if it was ever raised.
    pub raised: Option<Raised>,
    /// Identifies the state of the user data. Every write changes it, and no value occurs twice.
    /// Values with the top bit set are chosen by holders of the write lock.
    pub data_version: u64,
    /// A running hash of the results of all executed commands; 0 below feature version 8.
    pub digest: u64,
    /// The active engine, which defines the results of commands. `None` below feature version 8.
    pub engine: Option<Engine>,
}

/// A version of SQLite, the time zones and the Unicode data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Engine {
    /// A hash that identifies it.
    pub id: u64,
    /// A release that has it, for messages.
    pub release: String,
}

/// A feature version that the cluster was raised to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Raised {
    /// See [`FeatureVersions`](crate::FeatureVersions).
    pub feature_version: u32,
    /// The last entry that may have an older feature version, or 0 if there is none.
    pub after: u64,
}

/// The ID of a database's directory. A page image has its sender's, which is replaced before
/// installation.
pub(crate) type Owner = [u8; 16];

/// Reads what [`store_owner`] wrote.
pub(crate) fn load_owner(conn: &Connection) -> Result<Option<Owner>> {
    match get(conn, "owner")? {
        None => Ok(None),
        Some(SqlValue::Blob(bytes)) => match bytes.try_into() {
            Ok(owner) => Ok(Some(owner)),
            Err(_) => Err(not_a_replica("its directory ID is damaged")),
        },
        Some(_) => Err(not_a_replica("its directory ID is damaged")),
    }
}

/// Stores the ID of the directory.
pub(crate) fn store_owner(conn: &Connection, owner: Owner) -> Result<()> {
    put(conn, "owner", owner)
}

/// The maximum number of stored voided entries. Each stalled or crashed the cluster.
const MAX_VOIDED: usize = 1024;

impl Applied {
    /// The applied index, 0 if nothing was applied.
    pub fn index(&self) -> u64 {
        self.position.map_or(0, |p| p.index)
    }

    /// The active feature version.
    pub fn feature_version(&self) -> u32 {
        self.raised.map_or(FIRST_FEATURE_VERSION, |raised| raised.feature_version)
    }

    /// Whether anything depends on the feature version: there were commands, or it was raised.
    pub fn has_feature_version(&self) -> bool {
        self.raised.is_some() || self.timestamp_us != 0
    }

    /// Whether the active feature version has the write lock.
    pub(crate) fn has_write_lock(&self) -> bool {
        self.feature_version() >= WRITE_LOCK_FEATURE_VERSION
    }

    /// Records that command `slot` of entry `index` wrote user data without the write lock.
    pub(crate) fn note_write(&mut self, index: u64, slot: usize) {
        if self.has_write_lock() {
            self.data_version = index << 16 | slot as u64;
        }
    }

    /// Adds the result of command `slot` of entry `index` to the digest.
    pub(crate) fn note_result(&mut self, index: u64, slot: usize, result: &CommandResult) {
        if self.digest != 0 {
            // The data version reveals a load that only some replicas accepted.
            self.digest = chain(self.digest, [index, slot as u64, self.data_version], result);
        }
    }

    /// Raises the feature version at entry `index`, unless an earlier leader has done so.
    pub(crate) fn raise(&mut self, index: u64, feature_version: u32) {
        if feature_version <= self.feature_version() {
            return;
        }
        let after = if self.timestamp_us == 0 { 0 } else { index };
        self.raised = Some(Raised { feature_version, after });
        // Earlier writes may not have changed the data version.
        self.note_write(index, 0);
        if feature_version >= MAINTENANCE_FEATURE_VERSION {
            self.digest = self.digest.max(1);
        }
    }

    /// Creates the internal tables in an empty database. Runs in the caller's transaction.
    pub fn create(conn: &Connection) -> Result<()> {
        internal::batch(
            conn,
            "CREATE TABLE _quorumlite_meta(key TEXT PRIMARY KEY, value) WITHOUT ROWID;
             CREATE TABLE _quorumlite_recent(log_index INTEGER PRIMARY KEY, results BLOB NOT NULL);",
        )?;
        internal::with(conn, "INSERT INTO _quorumlite_meta VALUES ('format_version', ?1)", |s| {
            s.execute([FORMAT_VERSION])
        })?;
        Ok(())
    }

    /// Whether the database has the internal tables.
    ///
    /// # Errors
    /// `Corruption` if it has tables but lacks the internal ones, and so is not a replica.
    pub fn exists(conn: &Connection) -> Result<bool> {
        let (ours, all): (i64, i64) = internal::with(
            conn,
            "SELECT count(*) FILTER (WHERE name IN ('_quorumlite_meta', '_quorumlite_recent')), \
             count(*) FROM sqlite_schema WHERE type = 'table'",
            |s| s.query_row([], |r| Ok((r.get(0)?, r.get(1)?))),
        )?;
        match (ours, all) {
            (2, _) => Ok(true),
            (0, 0) => Ok(false),
            _ => Err(not_a_replica("its internal tables are missing")),
        }
    }

    /// Reads what [`Applied::store`] wrote.
    ///
    /// # Errors
    /// `Corruption` if the rows are invalid, `Config` if a later version wrote them.
    pub fn load(conn: &Connection) -> Result<Applied> {
        let version = integer(conn, "format_version")?;
        match version {
            Some(FORMAT_VERSION | WITH_FEATURE_VERSION) => {}
            Some(v) if v > WITH_FEATURE_VERSION => {
                return Err(Error::config(
                    "FORMAT_TOO_NEW",
                    format!(
                        "the database has format {v}, but this version of quorumlite supports up \
                         to {WITH_FEATURE_VERSION}: upgrade this node"
                    ),
                ));
            }
            _ => return Err(not_a_replica("its format version is missing or wrong")),
        }
        let mut position = load_position(conn, ["applied_term", "applied_index"])?;
        let membership = match get(conn, "membership")? {
            None => None,
            Some(SqlValue::Blob(bytes)) => {
                let at = load_position(conn, ["membership_term", "membership_index"])?;
                Some((at, Bytes::from(bytes)))
            }
            Some(_) => return Err(not_a_replica("its membership is not a BLOB")),
        };
        let mut timestamp_us = integer(conn, "timestamp_us")?.unwrap_or(0);
        let mut data_version = integer(conn, "data_version")?.unwrap_or(0).cast_unsigned();
        let mut digest = integer(conn, "digest")?.unwrap_or(0).cast_unsigned();
        if let Some((at, row)) = position_in_dedup_table(conn)?
            && position.is_none_or(|p| at.index > p.index)
        {
            position = Some(at);
            // Use this time even if it is earlier, as the clock may have been reset.
            timestamp_us = row.timestamp_us;
            data_version = row.data_version;
            digest = row.digest;
        }
        let voided = load_voided(conn)?;
        let raised = load_raised(conn)?;
        let engine = load_engine(conn)?;
        Ok(Applied {
            position,
            membership,
            timestamp_us,
            voided,
            raised,
            data_version,
            digest,
            engine,
        })
    }

    /// Writes the differences from `before` in the caller's transaction, except for a position and
    /// time that the deduplication table already holds.
    pub fn store(
        &self,
        before: &Applied,
        position_in_dedup_table: bool,
        conn: &Connection,
    ) -> Result<()> {
        if self.membership != before.membership
            && let Some((at, bytes)) = &self.membership
        {
            put(conn, "membership", &bytes[..])?;
            store_position(conn, ["membership_term", "membership_index"], *at)?;
        }
        if self.voided != before.voided {
            let from = self.voided.len().saturating_sub(MAX_VOIDED);
            let bytes: Vec<u8> = self.voided[from..].iter().flat_map(|i| i.to_le_bytes()).collect();
            put(conn, "voided", bytes)?;
        }
        if self.raised != before.raised
            && let Some(raised) = self.raised
        {
            put(conn, "format_version", WITH_FEATURE_VERSION)?;
            put(conn, "level", raised.feature_version)?;
            put(conn, "level_after", to_integer(raised.after)?)?;
        }
        if self.engine != before.engine
            && let Some(engine) = &self.engine
        {
            put(conn, "engine", engine.id.cast_signed())?;
            put(conn, "engine_release", engine.release.as_str())?;
        }
        if position_in_dedup_table {
            return Ok(());
        }
        put(conn, "timestamp_us", self.timestamp_us)?;
        if self.data_version != 0 {
            put(conn, "data_version", self.data_version.cast_signed())?;
        }
        if self.digest != 0 {
            put(conn, "digest", self.digest.cast_signed())?;
        }
        store_position(conn, ["applied_term", "applied_index"], self.position)
    }
}

fn load_voided(conn: &Connection) -> Result<Vec<u64>> {
    match get(conn, "voided")? {
        None => Ok(Vec::new()),
        Some(SqlValue::Blob(bytes)) if bytes.len() % 8 == 0 => {
            let words = bytes.as_chunks::<8>().0;
            Ok(words.iter().map(|word| u64::from_le_bytes(*word)).collect())
        }
        Some(_) => Err(not_a_replica("its list of voided entries is damaged")),
    }
}

/// The active feature version in the state that `conn` sees.
pub(crate) fn load_feature_version(conn: &Connection) -> Result<u32> {
    Ok(load_raised(conn)?.map_or(FIRST_FEATURE_VERSION, |raised| raised.feature_version))
}

fn load_raised(conn: &Connection) -> Result<Option<Raised>> {
    let (feature_version, after) = (integer(conn, "level")?, integer(conn, "level_after")?);
    let (Some(feature_version), Some(after)) = (feature_version, after) else { return Ok(None) };
    match (feature_version.try_into(), after.try_into()) {
        (Ok(feature_version), Ok(after)) => Ok(Some(Raised { feature_version, after })),
        _ => Err(not_a_replica("its feature version is invalid")),
    }
}

fn load_engine(conn: &Connection) -> Result<Option<Engine>> {
    let Some(id) = integer(conn, "engine")? else { return Ok(None) };
    match get(conn, "engine_release")? {
        Some(SqlValue::Text(release)) => Ok(Some(Engine { id: id.cast_unsigned(), release })),
        _ => Err(not_a_replica("its engine has no release")),
    }
}

fn load_position(conn: &Connection, [term_key, index_key]: [&str; 2]) -> Result<Option<Position>> {
    let term = integer(conn, term_key)?;
    let index = integer(conn, index_key)?;
    match (term, index) {
        (None, None) => Ok(None),
        (Some(term), Some(index)) => match (u64::try_from(term), u64::try_from(index)) {
            (Ok(term), Ok(index)) => Ok(Some(Position { term, index })),
            _ => Err(not_a_replica("a log position in it is negative")),
        },
        _ => Err(not_a_replica("a log position in it is incomplete")),
    }
}

fn store_position(
    conn: &Connection,
    [term_key, index_key]: [&str; 2],
    position: Option<Position>,
) -> Result<()> {
    let Some(position) = position else { return Ok(()) };
    put(conn, term_key, to_integer(position.term)?)?;
    put(conn, index_key, to_integer(position.index)?)
}

pub(crate) fn put(conn: &Connection, key: &str, value: impl ToSql) -> Result<()> {
    internal::with(conn, "REPLACE INTO _quorumlite_meta VALUES (?1, ?2)", |s| {
        s.execute(params![key, value])
    })?;
    Ok(())
}

/// A log index or term as SQLite's signed integer.
pub(crate) fn to_integer(v: u64) -> Result<i64> {
    i64::try_from(v).map_err(|_| {
        node_error("INDEX_OVERFLOW", format!("log position {v} does not fit into 63 bits"))
    })
}

pub(crate) fn integer(conn: &Connection, key: &str) -> Result<Option<i64>> {
    match get(conn, key)? {
        None => Ok(None),
        Some(SqlValue::Integer(v)) => Ok(Some(v)),
        Some(_) => Err(not_a_replica(&format!("its {key} is not an integer"))),
    }
}

pub(crate) fn get(conn: &Connection, key: &str) -> Result<Option<SqlValue>> {
    internal::with(conn, "SELECT value FROM _quorumlite_meta WHERE key = ?1", |s| {
        s.query_row([key], |r| r.get(0)).optional()
    })
}

/// The error for a file that is not a valid replica.
pub(crate) fn not_a_replica(reason: &str) -> Error {
    Error::new(
        ErrorKind::Corruption,
        "NOT_A_REPLICA",
        format!(
            "the database file is not a usable quorumlite replica: {reason}; move this node's \
             directory away and let it join again"
        ),
    )
}

/// The last row of the deduplication table and its position, if it has one.
pub(crate) fn position_in_dedup_table(conn: &Connection) -> Result<Option<(Position, RowHeads)>> {
    let sql = "SELECT log_index, results FROM _quorumlite_recent ORDER BY log_index DESC LIMIT 1";
    let row: Option<(i64, Vec<u8>)> =
        internal::with(conn, sql, |s| s.query_row([], |r| Ok((r.get(0)?, r.get(1)?))).optional())?;
    let Some((index, bytes)) = row else { return Ok(None) };
    let index = u64::try_from(index).map_err(|_| not_a_replica("a log index in it is negative"))?;
    let heads = RowHeads::decode(&bytes[..]).map_err(|_| damaged_dedup_row(index))?;
    let position = Position { term: heads.term, index };
    Ok((heads.term > 0).then_some((position, heads)))
}

pub(crate) fn damaged_dedup_row(index: u64) -> Error {
    not_a_replica(&format!("the deduplication record of entry {index} is damaged"))
}
