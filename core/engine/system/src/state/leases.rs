//! [`Leases`]: the holders of the named locks.
//!
//! A lock has one holder in the log, and the fencing token is the log index. Expiry depends on no
//! wall clock. Each node notes on its monotonic clock when it first saw a renewal, and the leader
//! records that age in each request for the lock. A node sees a renewal only after its holder has
//! requested it, so no leader can overestimate the age.
//!
//! `quorumlite run` holds one of [`FENCED_LOCKS`] while its command runs, and each write of that
//! command names the holder as its [`Fence`]. The write is refused once the lock has another,
//! however long it was delayed (Kleppmann, "How to do distributed locking", 2016).

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Instant;

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::statement::Rows as ResultRows;
use quorumlite_base::value::Value;
use sha2::{Digest, Sha256};
use tokio::sync::watch;

use crate::proto::LeaseAge;
use crate::proto::command::Action;
pub use crate::proto::{Claim, Lease};
use crate::storage::rows::{Rows, Table};

/// The longest name of a lock, in bytes.
pub const LONGEST_NAME: usize = 255;

/// Returns `name`, or a hash of it if it is too long for a lock.
pub fn fit_name(name: String) -> String {
    if name.len() <= LONGEST_NAME {
        name
    } else {
        Sha256::digest(name).iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

/// The [`Claim::holder`] of one of [`FENCED_LOCKS`].
pub type Fence = i64;
/// The lock of the machine on which the application runs.
pub const ACTIVE_LOCK: &str = "_quorumlite_active";
/// The lock of the machine that runs a `--before` command, if no single instance is active.
pub const BEFORE_LOCK: &str = "_quorumlite_before";
/// The locks whose holders can fence writes.
pub const FENCED_LOCKS: [&str; 2] = [ACTIVE_LOCK, BEFORE_LOCK];

impl Claim {
    /// Acquires the lock if it is free, expired or held by this claim. Returns a [`ClaimResult`].
    pub fn take(&self) -> Action {
        Action::TakeLock(self.clone())
    }

    /// Renews the lease if this claim holds it. Returns a [`ClaimResult`].
    pub fn renew(&self) -> Action {
        Action::RenewLock(self.clone())
    }

    /// Releases the lock if this claim holds it.
    pub fn release(&self) -> Action {
        Action::ReleaseLock(self.clone())
    }
}

/// The result of acquiring or renewing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimResult {
    Held {
        token: u64,
    },
    /// `left_us` is the remaining time of the current holder's lease.
    Refused {
        left_us: i64,
    },
}

impl ClaimResult {
    pub fn of(rows: &ResultRows) -> Option<ClaimResult> {
        match &rows.values().first()?[..] {
            [Value::Integer(token), _] => Some(ClaimResult::Held { token: token.cast_unsigned() }),
            [_, left_us] => Some(ClaimResult::Refused { left_us: left_us.as_i64()? }),
            _ => None,
        }
    }

    pub(crate) fn rows(self) -> ResultRows {
        let row = match self {
            ClaimResult::Held { token } => vec![token.cast_signed().into(), Value::Null],
            ClaimResult::Refused { left_us } => vec![Value::Null, left_us.into()],
        };
        ResultRows::new(["token", "left_us"].map(String::from).to_vec(), vec![row])
    }
}

impl Lease {
    /// The claim that holds this lease of the lock `name`.
    pub fn into_claim(self, name: &str) -> Claim {
        let Lease { holder, ttl_us, node_id, .. } = self;
        Claim { name: name.to_owned(), holder, ttl_us, node_id }
    }

    /// The remaining time, or 0 if the lease has expired. The age of another renewal does not
    /// count.
    fn left_us(&self, age: Option<LeaseAge>) -> i64 {
        let age_us = age.filter(|age| age.renewal == self.renewal).map_or(0, |age| age.elapsed_us);
        self.ttl_us.saturating_sub(age_us).max(0)
    }
}

/// A lease, and the age that it had at an instant.
pub struct Seen {
    lease: Lease,
    at: Instant,
    age_us: i64,
}

impl Seen {
    fn now(lease: Lease) -> Seen {
        Seen { lease, at: env::now(), age_us: 0 }
    }

    fn age(&self) -> LeaseAge {
        let elapsed_us = self.age_us.saturating_add(env::since(self.at).as_micros() as i64);
        LeaseAge { renewal: self.lease.renewal, elapsed_us }
    }
}

/// The leases that this node has applied, by the name of the lock. No method blocks.
#[derive(Default)]
pub struct Leases(watch::Sender<BTreeMap<String, Seen>>);

impl Leases {
    /// The lease of the lock `name`, which may have expired.
    pub fn get(&self, name: &str) -> Option<Lease> {
        self.0.borrow().get(name).map(|seen| seen.lease.clone())
    }

    /// Signals each change of any lease.
    pub fn watch(&self) -> watch::Receiver<BTreeMap<String, Seen>> {
        self.0.subscribe()
    }

    /// The remaining time of a lease of the lock `name` on this node's clock, in microseconds.
    pub fn left_us(&self, name: &str, lease: &Lease) -> i64 {
        lease.left_us(self.age(name))
    }

    /// What the leader adds to a request for the lock `name`.
    pub fn age(&self, name: &str) -> Option<LeaseAge> {
        self.0.borrow().get(name).map(Seen::age)
    }

    /// The claims on the locks whose names start with `prefix`, without those that have expired.
    pub fn claims(&self, prefix: &str) -> Vec<Claim> {
        let all = self.0.borrow();
        let matching = all.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        (matching.take_while(|(name, _)| name.starts_with(prefix)))
            .filter(|(_, seen)| seen.lease.left_us(Some(seen.age())) > 0)
            .map(|(name, seen)| seen.lease.clone().into_claim(name))
            .collect()
    }

    /// Sets all ages from the wall clock. This is only for the only member, which may never run for
    /// a whole `ttl`, and with which no other clock is involved.
    pub fn restore(&self, now_us: i64) {
        self.0.send_modify(|all| {
            for seen in all.values_mut() {
                seen.at = env::now();
                seen.age_us = now_us.saturating_sub(seen.lease.renewed_us).max(0);
            }
        });
    }

    /// Checks that the lock `name` has `token`. Expiry is ignored: the holder is exclusive until
    /// another takes the lock.
    ///
    /// # Errors
    /// `LOCK_LOST`.
    pub fn check_guard(&self, name: &str, token: u64) -> Result<()> {
        match self.0.borrow().get(name) {
            Some(seen) if seen.lease.token == token => Ok(()),
            _ => Err(lock_lost(name, token)),
        }
    }

    /// # Errors
    /// `INSTANCE_REPLACED` if there is a `fence` that has none of [`FENCED_LOCKS`]. That is
    /// permanent.
    pub fn check_fence(&self, fence: Option<Fence>) -> Result<()> {
        let holds = |name: &&str| self.0.borrow().get(*name).map(|held| held.lease.holder) == fence;
        if fence.is_none() || FENCED_LOCKS.iter().any(holds) {
            return Ok(());
        }
        let message = "this instance of the application is no longer the active one, so its write \
                       was not applied: send the request to the active instance";
        Err(Error::new(ErrorCode::InstanceReplaced, message))
    }

    /// Continues with the leases of a file that was just opened. Known renewals keep their ages.
    pub(crate) fn reset(&self, leases: Vec<(String, Lease)>) {
        self.0.send_modify(|all| {
            let mut before = std::mem::take(all);
            for (name, lease) in leases {
                let known = before.remove(&name).filter(|seen| seen.lease == lease);
                all.insert(name, known.unwrap_or_else(|| Seen::now(lease)));
            }
        });
    }

    /// Takes the lock at the log `index` and time, or only renews it unless `may_take`.
    pub(crate) fn claim(
        &self,
        rows: &Rows,
        Claim { name, holder, ttl_us, node_id }: Claim,
        (may_take, age): (bool, Option<LeaseAge>),
        (index, renewed_us): (u64, i64),
    ) -> ClaimResult {
        let token = match self.get(&name) {
            Some(own) if own.holder == holder => own.token,
            _ if !may_take => return ClaimResult::Refused { left_us: 0 },
            Some(other) if other.left_us(age) > 0 => {
                return ClaimResult::Refused { left_us: other.left_us(age) };
            }
            _ => index,
        };
        let lease = Lease { token, holder, renewal: index, renewed_us, ttl_us, node_id };
        rows.put(Table::Locks.named(&name), &lease);
        self.0.send_modify(|all| _ = all.insert(name, Seen::now(lease)));
        ClaimResult::Held { token }
    }

    /// Releases the lock `name` if `holder` has it.
    pub(crate) fn release(&self, rows: &Rows, name: &str, holder: i64) {
        if self.get(name).is_some_and(|lease| lease.holder == holder) {
            rows.delete(Table::Locks.named(name));
            self.0.send_modify(|all| _ = all.remove(name));
        }
    }

    pub(crate) fn release_all(&self, rows: &Rows) {
        let all = self.0.send_replace(BTreeMap::new());
        for name in all.keys() {
            rows.delete(Table::Locks.named(name));
        }
    }
}

/// The error for a stale fencing token.
pub fn lock_lost(name: &str, token: u64) -> Error {
    let message = format!(
        "the lock {name:?} is no longer held with the token {token}: another client may hold it. \
         Acquire it again and check for concurrent changes"
    );
    Error::new(ErrorCode::LockLost, message).with_retryable(false)
}
