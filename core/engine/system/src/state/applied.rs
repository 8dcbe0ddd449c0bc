//! [`Applied`]: the position of the system database in the log.

use bytes::Bytes;
use quorumlite_base::error::{Error, ErrorCode, Result};

use crate::feature_versions::FIRST_FEATURE_VERSION;
use crate::proto::{StoredApplied, StoredPosition};
use crate::storage::errors::damaged;
use crate::storage::file::File;
use crate::storage::rows::{Rows, Table};

/// The layout of the rows that this version writes.
const FORMAT: u32 = 1;

/// The ID of a database's directory. An image has its sender's, which is replaced before it is
/// installed.
pub(crate) type Owner = [u8; 16];

/// A log ID: an entry's term and index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    pub term: u64,
    pub index: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Applied {
    /// The last entry applied; none in a database that has seen no log.
    pub position: Option<Position>,
    /// The log position and opaque bytes of the last applied membership.
    pub membership: Option<(Option<Position>, Bytes)>,
    /// The log time, in microseconds since 1970 (UTC). Only a clock reset lowers it.
    pub timestamp_us: i64,
    /// The active feature version, if it was ever raised.
    pub raised: Option<Raised>,
}

/// A feature version that the cluster was raised to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Raised {
    pub feature_version: u32,
    /// The last entry that may have an older feature version, or 0 if there is none.
    pub after: u64,
}

impl Applied {
    /// The applied index, 0 if nothing was applied.
    pub fn index(&self) -> u64 {
        self.position.map_or(0, |position| position.index)
    }

    /// The active feature version.
    pub fn feature_version(&self) -> u32 {
        self.raised.map_or(FIRST_FEATURE_VERSION, |raised| raised.feature_version)
    }

    /// Whether anything depends on the feature version: there were writes, or it was raised.
    pub fn has_feature_version(&self) -> bool {
        self.raised.is_some() || self.timestamp_us != 0
    }

    /// Raises the feature version at entry `index`, unless an earlier leader has done so.
    pub(crate) fn raise(&mut self, index: u64, feature_version: u32) {
        if feature_version > self.feature_version() {
            let after = if self.timestamp_us == 0 { 0 } else { index };
            self.raised = Some(Raised { feature_version, after });
        }
    }

    /// # Errors
    /// `FORMAT_TOO_NEW`, and those of the file.
    pub(crate) fn load(file: &File) -> Result<Applied> {
        Applied::from_stored(file.load(Table::Applied)?.unwrap_or_default())
    }

    pub(crate) fn from_stored(stored: StoredApplied) -> Result<Applied> {
        if stored.format > FORMAT {
            let message = format!(
                "the system database has format {}, but this version of quorumlite supports up to \
                 {FORMAT}: upgrade this node",
                stored.format
            );
            return Err(Error::new(ErrorCode::FormatTooNew, message));
        }
        let position = |at: StoredPosition| Position { term: at.term, index: at.index };
        let feature_version = stored.feature_version;
        let after = stored.raised_after;
        Ok(Applied {
            position: stored.position.map(position),
            membership: (stored.membership)
                .map(|bytes| (stored.membership_position.map(position), bytes.into())),
            timestamp_us: stored.timestamp_us,
            raised: (feature_version != 0).then_some(Raised { feature_version, after }),
        })
    }

    pub(crate) fn store(&self, rows: &Rows) {
        rows.put(Table::Applied.key(&[]), &self.to_stored());
    }

    pub(crate) fn to_stored(&self) -> StoredApplied {
        let position = |at: Position| StoredPosition { term: at.term, index: at.index };
        StoredApplied {
            format: FORMAT,
            position: self.position.map(position),
            membership_position: self.membership.as_ref().and_then(|(at, _)| at.map(position)),
            membership: self.membership.as_ref().map(|(_, bytes)| bytes.to_vec()),
            timestamp_us: self.timestamp_us,
            feature_version: self.raised.map_or(0, |raised| raised.feature_version),
            raised_after: self.raised.map_or(0, |raised| raised.after),
        }
    }
}

pub(crate) fn load_owner(file: &File) -> Result<Option<Owner>> {
    let parse = |bytes: Vec<u8>| bytes.try_into().map_err(|_| damaged("its directory ID is wrong"));
    file.load(Table::Owner)?.map(parse).transpose()
}
