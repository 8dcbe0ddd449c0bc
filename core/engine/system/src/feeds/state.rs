//! [`FeedState`]: a feed's definition and progress.

use quorumlite_base::changes::Webhook;
use quorumlite_base::error::Result;
use quorumlite_pages::names;

use super::actions::{conflict, invalid, lock_name, lost};
use crate::proto::{FeedDefinition, StoredFeed};
use crate::state::leases::Leases;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedState {
    /// A random number that its records are stored under.
    pub id: u64,
    /// See [`full_name`](super::full_name).
    pub name: String,
    /// The database to which it belongs.
    pub database: String,
    /// The names and patterns that a shared feed follows. Otherwise empty.
    pub databases: Vec<String>,
    /// Empty for all tables.
    pub tables: Vec<String>,
    pub snapshot: bool,
    pub max_bytes: u64,
    /// A commit that exceeds `max_bytes` makes it lost, instead of being refused.
    pub lossy: bool,
    pub webhook: Option<Webhook>,
    /// The cluster that created or last resumed the feed.
    pub cluster_id: String,
    /// The position before its first record. It differs from that of any earlier feed of this name.
    pub start: u64,
    /// The position of the newest record. Positions are consecutive.
    pub position: u64,
    pub acknowledged: u64,
    /// The last position that a webhook may send. It is replicated so that every leader ends its
    /// batches at the same records.
    pub sealed: u64,
    /// The size of all records that it has ever had.
    pub total_bytes: u64,
    /// The size of the stored records.
    pub bytes: u64,
    /// It has a gap, and no records.
    pub lost: bool,
}

impl FeedState {
    /// Whether it follows [`FeedState::databases`] instead of its own database.
    pub fn is_shared(&self) -> bool {
        !self.databases.is_empty()
    }

    /// Whether it records the commits of `database`.
    pub fn follows(&self, database: &str) -> bool {
        if self.is_shared() {
            names::matches_any(&self.databases, database)
        } else {
            self.database == database
        }
    }

    /// Whether it records the changes of the table `name`.
    pub fn has_table(&self, name: &str) -> bool {
        self.tables.is_empty() || self.tables.iter().any(|table| table.eq_ignore_ascii_case(name))
    }

    /// Whether it refuses a commit whose records have this many `bytes`.
    pub fn refuses(&self, bytes: u64) -> bool {
        !self.lossy && self.bytes + bytes > self.max_bytes
    }

    /// Whether it has a webhook that the cluster `cluster_id` must not send.
    pub fn is_paused(&self, cluster_id: &str) -> bool {
        self.webhook.is_some() && self.cluster_id != cluster_id
    }

    /// Whether it has the same options as `other`, ignoring the case of table names.
    pub(super) fn is_equivalent(&self, other: &FeedState) -> bool {
        let [this, other] = [self, other].map(|feed| {
            let tables = feed.tables.iter().map(|name| name.to_ascii_lowercase()).collect();
            FeedDefinition { tables, ..feed.definition() }
        });
        this == other
    }

    /// Checks that the consumer with `token` may acknowledge `position` for the first time.
    pub(crate) fn check_acknowledgement(
        &self,
        position: u64,
        token: Option<u64>,
        leases: &Leases,
    ) -> Result<()> {
        let FeedState { name, position: newest, .. } = self;
        let is_replaced = |token| leases.check_guard(&lock_name(name), token).is_err();
        let reason = match () {
            () if self.lost => return Err(lost(name)),
            () if position <= self.acknowledged => "it is already acknowledged",
            () if token.is_some_and(is_replaced) => "this consumer is no longer the active one",
            () if position <= *newest => return Ok(()),
            () => {
                return Err(invalid(format!(
                    "the feed {name:?} has no position {position}: its newest is {newest}"
                )));
            }
        };
        Err(conflict(name, position, reason))
    }

    fn definition(&self) -> FeedDefinition {
        let webhook = self.webhook.as_ref();
        FeedDefinition {
            database: self.database.clone(),
            databases: self.databases.clone(),
            tables: self.tables.clone(),
            snapshot: self.snapshot,
            max_bytes: self.max_bytes,
            lossy: self.lossy,
            url: webhook.map(|webhook| webhook.url.clone()),
            credential: webhook.and_then(|webhook| webhook.credential.clone()),
            format: webhook.map_or("", |webhook| webhook.format.as_str()).to_owned(),
        }
    }
}

impl From<StoredFeed> for FeedState {
    fn from(stored: StoredFeed) -> FeedState {
        let FeedDefinition {
            database,
            databases,
            tables,
            snapshot,
            max_bytes,
            lossy,
            url,
            credential,
            format,
        } = stored.definition.unwrap_or_default();
        let format = format.parse().unwrap_or_default();
        FeedState {
            id: stored.id,
            name: stored.name,
            database,
            databases,
            tables,
            snapshot,
            max_bytes,
            lossy,
            webhook: url.map(|url| Webhook { url, credential, format }),
            cluster_id: stored.cluster_id,
            start: stored.start,
            position: stored.position,
            acknowledged: stored.acknowledged,
            sealed: stored.sealed,
            total_bytes: stored.total_bytes,
            bytes: stored.bytes,
            lost: stored.lost,
        }
    }
}

impl From<&FeedState> for StoredFeed {
    fn from(feed: &FeedState) -> StoredFeed {
        StoredFeed {
            id: feed.id,
            name: feed.name.clone(),
            definition: Some(feed.definition()),
            cluster_id: feed.cluster_id.clone(),
            start: feed.start,
            position: feed.position,
            acknowledged: feed.acknowledged,
            sealed: feed.sealed,
            total_bytes: feed.total_bytes,
            bytes: feed.bytes,
            lost: feed.lost,
        }
    }
}
