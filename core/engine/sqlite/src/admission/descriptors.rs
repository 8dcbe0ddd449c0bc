//! [`Descriptors`]: one kind of work's share of the budget of file descriptors.
//!
//! Each kind has a share of its own, because a transaction may wait for a query or a single write.
//! For the same reason, `main` never waits for the other databases.

use std::sync::{Arc, OnceLock};

use quorumlite_base::budget;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_pages::{DATABASE_DESCRIPTORS, MAIN};

use super::queue::{Patience, Permit, Queue};
use crate::per_database::PerDatabase;

/// A share has at least this many descriptors, which is enough for two databases.
const MIN_SHARE: usize = 16;
/// The most connections of one database, each of which has a page cache and may block a thread.
const MAX_CONNECTIONS: usize = 256;

pub(crate) struct Descriptors {
    /// The kind of work, in the plural.
    kind: &'static str,
    size: usize,
    max_connections: usize,
    all: Arc<Queue>,
    /// The connections of each database, which may not take the whole share.
    connections: PerDatabase<Queue>,
    /// That of `main` stays, because making it again would be much of a short transaction's cost.
    /// A client does not keep it, since its limit rises if it becomes the owner.
    main_connections: OnceLock<Arc<Queue>>,
    /// The descriptors that the connections of a database have in common.
    files: PerDatabase<Option<Permit>>,
}

/// The right to have a connection's files open.
#[derive(Default)]
pub struct DescriptorPermit {
    _in_database: Option<Permit>,
    _own: Option<Permit>,
    _files: Option<Arc<Option<Permit>>>,
    _in_half: Option<Box<DescriptorPermit>>,
}

impl DescriptorPermit {
    /// Also holds the permit of a [half](Descriptors::half) of the share.
    pub(crate) fn within(self, half: Option<DescriptorPermit>) -> DescriptorPermit {
        DescriptorPermit { _in_half: half.map(Box::new), ..self }
    }
}

impl Descriptors {
    /// Gives this `kind` of work that `percent` of the budget.
    pub(crate) fn new(kind: &'static str, percent: usize) -> Descriptors {
        Descriptors::with_limits(kind, budget::share(percent).max(MIN_SHARE), MAX_CONNECTIONS)
    }

    /// Half of each limit. A `kind` of work that is admitted there first leaves the rest to others.
    pub(crate) fn half(&self, kind: &'static str) -> Descriptors {
        Descriptors::with_limits(kind, self.size / 2, self.max_connections / 2)
    }

    fn with_limits(kind: &'static str, size: usize, max_connections: usize) -> Descriptors {
        Descriptors {
            kind,
            size,
            max_connections,
            all: Arc::new(Queue::new(size)),
            connections: PerDatabase::default(),
            main_connections: OnceLock::new(),
            files: PerDatabase::default(),
        }
    }

    /// Waits for the descriptors of a connection, which needs `count` besides those of `database`.
    ///
    /// # Errors
    /// `BUSY_LIMIT`.
    pub(crate) async fn admit_connection(
        &self,
        database: &str,
        count: usize,
        patience: Patience,
    ) -> Result<DescriptorPermit> {
        let max = (self.size * 2 / 3 / count).min(self.max_connections);
        let queue = match database {
            MAIN if count == 1 => {
                self.main_connections.get_or_init(|| Queue::new(max).into()).clone()
            }
            _ => self.connections.get(database, || Queue::new(max)),
        };
        let in_database = queue.admit(1, patience).await.ok_or_else(|| self.too_many(max))?;
        let permit = in_database.while_waiting(self.admit(database, count, 0, patience)).await?;
        Ok(DescriptorPermit { _in_database: Some(in_database), ..permit })
    }

    /// As [`Descriptors::admit_connection`], for work that shares one connection in the node's own
    /// process.
    pub(crate) async fn admit_shared(
        &self,
        database: &str,
        patience: Patience,
    ) -> Result<DescriptorPermit> {
        self.admit(database, 0, 1, patience).await
    }

    /// The number of connections of `database` that are admitted or wait.
    pub(crate) fn users(&self, database: &str) -> usize {
        let kept = self.main_connections.get().filter(|_| database == MAIN);
        self.connections.holders(database) + kept.map_or(0, |queue| Arc::strong_count(queue) - 1)
    }

    /// Waits for the caller's `own` descriptors, and for those that all users of `database` have in
    /// common: its files, and `shared` more.
    async fn admit(
        &self,
        database: &str,
        own: usize,
        shared: usize,
        patience: Patience,
    ) -> Result<DescriptorPermit> {
        if database == MAIN {
            return Ok(DescriptorPermit::default());
        }
        // Everybody asks for both at once, and returns what another has already got. So nobody
        // holds a part while it waits, and a database that is always in use cannot keep its files
        // from those who wait.
        let common = DATABASE_DESCRIPTORS + shared;
        let admitted = self.all.admit(common + own, patience).await;
        let mut permit = admitted.ok_or_else(|| self.used_up())?;
        let files = permit.split(common);
        let files = self.files.get(database, || files);
        Ok(DescriptorPermit { _own: Some(permit), _files: Some(files), ..Default::default() })
    }

    fn too_many(&self, max: usize) -> Error {
        let advice = if max < self.max_connections { ", or raise `ulimit -n`" } else { "" };
        let message = format!(
            "the call timed out, because this process is at its limit of {max} {} at once for one \
             database: end them sooner, and close unused ones{advice}",
            self.kind
        );
        Error::new(ErrorCode::BusyLimit, message)
    }

    fn used_up(&self) -> Error {
        let message = format!(
            "the call timed out, because the {} of other databases have all {} file descriptors \
             that this process allows them: end them sooner, or raise `ulimit -n`",
            self.kind, self.size
        );
        Error::new(ErrorCode::BusyLimit, message)
    }
}
