//! [`Lease`]: the holder of a distributed lock, stored in `_quorumlite_meta`.
//!
//! Leases change through pseudo-pragmas in ordinary commands, so each change is applied once. Users
//! cannot write these rows, backups omit them, and a load keeps them.
//!
//! A lock has one holder in the log, and the fencing token is the log index. Expiry depends on no
//! wall clock. Each node notes on its monotonic clock when it first saw a renewal ([`LeaseAges`]),
//! and the leader records that age in each request for the lock. A node sees a renewal only after
//! its holder has requested it, so no leader can overestimate the age.
//!
//! A node that is the only member may never run for a whole `ttl`, so after a restart it starts from
//! the age on its wall clock. Below feature version 11, expiry uses log time.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Instant;

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_base::sync::Mutex;
use quorumlite_base::value::Value;
use rusqlite::{Connection, OptionalExtension};

use crate::exec::cursor::StatementOutcome;
use crate::exec::feed_pragmas::is_acknowledgement;
use crate::feature_versions::RESILIENCE_FEATURE_VERSION;
use crate::runtime::error::Failure;
use crate::runtime::{context, internal};
use crate::sql::identifier;
use crate::state::meta;

const TAKE: &str = "PRAGMA quorumlite_lock_take";
const RENEW: &str = "PRAGMA quorumlite_lock_renew";
const RELEASE: &str = "PRAGMA quorumlite_lock_release";
const GUARD: &str = "PRAGMA quorumlite_lock_held = ";
const FIND: &str = internal::LEASE_QUERY;

/// The longest name of a lock, in bytes.
pub const LONGEST_NAME: usize = 255;

/// A request for a lock.
#[derive(Debug, Clone)]
pub struct Claim {
    pub name: String,
    /// A random ID per acquisition, so that a caller who never received the token can still
    /// release.
    pub holder: i64,
    pub ttl_us: i64,
    pub node_id: String,
}

impl Claim {
    /// Acquires the lock if it is free, expired or held by this claim. Returns a [`ClaimResult`].
    pub fn take(&self) -> Statement {
        self.statement(TAKE, &[])
    }

    /// Renews the lease if this claim holds it. Returns a [`ClaimResult`].
    pub fn renew(&self) -> Statement {
        self.statement(RENEW, &[])
    }

    /// Releases the lock if this claim holds it.
    pub fn release(&self) -> Statement {
        self.statement(RELEASE, &[])
    }

    fn statement(&self, sql: &str, appended: &[i64]) -> Statement {
        let Claim { name, holder, ttl_us, node_id } = self.clone();
        let mut values = vec![name.into(), holder.into(), ttl_us.into(), Value::from(node_id)];
        values.extend(appended.iter().copied().map(Value::Integer));
        Statement::new(sql, Params::Positional(values))
    }

    /// Also returns the values that the leader has appended.
    fn of(statement: &Statement) -> Option<(Claim, &[Value])> {
        let Params::Positional(values) = &statement.params else { return None };
        let [name, holder, ttl_us, node_id, appended @ ..] = &values[..] else { return None };
        let text = |v: &Value| v.as_str().filter(|s| s.len() <= LONGEST_NAME).map(String::from);
        let (holder, ttl_us) = (holder.as_i64()?, ttl_us.as_i64().filter(|us| *us > 0)?);
        Some((Claim { name: text(name)?, holder, ttl_us, node_id: text(node_id)? }, appended))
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
    pub fn of(rows: &Rows) -> Option<ClaimResult> {
        match &rows.values().first()?[..] {
            [Value::Integer(token), _] => Some(ClaimResult::Held { token: token.cast_unsigned() }),
            [_, left_us] => Some(ClaimResult::Refused { left_us: left_us.as_i64()? }),
            _ => None,
        }
    }

    fn rows(self) -> Rows {
        let row = match self {
            ClaimResult::Held { token } => vec![token.cast_signed().into(), Value::Null],
            ClaimResult::Refused { left_us } => vec![Value::Null, left_us.into()],
        };
        Rows::new(["token", "left_us"].map(String::from).to_vec(), vec![row])
    }
}

/// A lock that was acquired and not released. It may have expired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lease {
    /// The fencing token: the log index of the acquisition.
    pub token: u64,
    pub(super) holder: i64,
    /// Identifies the last renewal: its log index, or its log time below feature version 11.
    renewal: i64,
    /// The log time of the last renewal.
    renewed_us: i64,
    pub ttl_us: i64,
    pub node_id: String,
}

impl Lease {
    /// The query whose result [`Lease::of`] parses.
    pub fn query(name: &str) -> Statement {
        Statement::new(FIND, [Value::from(key(name))])
    }

    pub fn of(rows: &Rows) -> Option<Lease> {
        Lease::parse(rows.get(0)?[0].as_str()?)
    }

    /// The claim that holds this lease of the lock `name`.
    pub fn into_claim(self, name: &str) -> Claim {
        let Lease { holder, ttl_us, node_id, .. } = self;
        Claim { name: name.to_owned(), holder, ttl_us, node_id }
    }

    /// The remaining time, or 0 if the lease has expired. The age of another renewal does not count.
    fn left_us(&self, age: Option<Age>) -> i64 {
        let age_us = age.filter(|age| age.renewal == self.renewal).map_or(0, |age| age.elapsed_us);
        self.ttl_us.saturating_sub(age_us).max(0)
    }

    fn parse(text: &str) -> Option<Lease> {
        let mut fields = text.splitn(5, ' ');
        let (token, holder, renewal) = (fields.next()?, fields.next()?, fields.next()?);
        let (renewal, renewed_us) = renewal.split_once('@').unwrap_or((renewal, renewal));
        Some(Lease {
            token: token.parse().ok()?,
            holder: holder.parse().ok()?,
            renewal: renewal.parse().ok()?,
            renewed_us: renewed_us.parse().ok()?,
            ttl_us: fields.next()?.parse().ok()?,
            node_id: fields.next()?.to_owned(),
        })
    }

    pub(crate) fn load(conn: &Connection, name: &str) -> Result<Option<Lease>> {
        let text: Option<String> =
            internal::with(conn, FIND, |s| s.query_row([key(name)], |row| row.get(0)).optional())?;
        let damaged = || meta::not_a_replica("the row of a lock cannot be read");
        text.map(|text| Lease::parse(&text).ok_or_else(damaged)).transpose()
    }

    fn store(&self, conn: &Connection, name: &str) -> Result<()> {
        let Lease { token, holder, renewal, renewed_us, ttl_us, node_id } = self;
        let time = if renewal == renewed_us { String::new() } else { format!("@{renewed_us}") };
        meta::put(conn, &key(name), format!("{token} {holder} {renewal}{time} {ttl_us} {node_id}"))
    }
}

/// The time that has passed since a renewal, at least.
#[derive(Clone, Copy)]
struct Age {
    renewal: i64,
    elapsed_us: i64,
}

/// A lease, and the age that it had at an instant.
struct Seen {
    lease: Lease,
    at: Instant,
    age_us: i64,
}

impl Seen {
    fn age(&self) -> Age {
        let elapsed_us = self.age_us.saturating_add(env::since(self.at).as_micros() as i64);
        Age { renewal: self.lease.renewal, elapsed_us }
    }
}

/// By lock name: the last renewal that this node has applied.
#[derive(Default)]
pub struct LeaseAges(Mutex<BTreeMap<String, Seen>>);

impl LeaseAges {
    /// The remaining time of a lease of the lock `name` on this node's clock, in microseconds.
    pub fn left_us(&self, name: &str, lease: &Lease) -> i64 {
        lease.left_us(self.age(name))
    }

    /// The claims on the locks whose names start with `prefix`, without those that have expired.
    pub fn claims(&self, prefix: &str) -> Vec<Claim> {
        let all = self.0.lock();
        let matching = all.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        (matching.take_while(|(name, _)| name.starts_with(prefix)))
            .filter(|(_, seen)| seen.lease.left_us(Some(seen.age())) > 0)
            .map(|(name, seen)| seen.lease.clone().into_claim(name))
            .collect()
    }

    /// If `statements` request a lock that has a holder, returns them with the age of its lease.
    pub fn annotate(&self, statements: &[Statement], feature_version: u32) -> Option<Statement> {
        let [statement] = statements else { return None };
        if statement.sql != TAKE || feature_version < RESILIENCE_FEATURE_VERSION {
            return None;
        }
        let (claim, _) = Claim::of(statement)?;
        let Age { renewal, elapsed_us } = self.age(&claim.name)?;
        Some(claim.statement(TAKE, &[renewal, elapsed_us]))
    }

    /// Sets all ages from the wall clock. Only for the only member: no other clock is involved.
    pub fn restore(&self, now_us: i64) {
        for seen in self.0.lock().values_mut() {
            seen.at = env::now();
            seen.age_us = now_us.saturating_sub(seen.lease.renewed_us).max(0);
        }
    }

    pub(super) fn holder(&self, name: &str) -> Option<i64> {
        self.0.lock().get(name).map(|seen| seen.lease.holder)
    }

    fn age(&self, name: &str) -> Option<Age> {
        self.0.lock().get(name).map(Seen::age)
    }

    /// Records the committed state of the lock `name` after a claim by `claimant`. Log time can
    /// stand still, so the holder's own claim restarts the age even if the lease looks the same.
    pub(crate) fn observe(&self, name: String, lease: Option<Lease>, claimant: Option<i64>) {
        let mut all = self.0.lock();
        let Some(lease) = lease else { return drop(all.remove(&name)) };
        let is_known = all.get(&name).is_some_and(|seen| seen.lease.renewal == lease.renewal);
        if !is_known || claimant == Some(lease.holder) {
            all.insert(name, Seen { lease, at: env::now(), age_us: 0 });
        }
    }

    /// Records the state of all locks in a database that was just opened or replaced.
    pub(crate) fn observe_all(&self, conn: &Connection) -> Result<()> {
        let sql =
            "SELECT substr(key, 6) FROM _quorumlite_meta WHERE key >= 'lock:' AND key < 'lock;'";
        let mut names: Vec<String> =
            internal::with(conn, sql, |s| s.query_map([], |row| row.get(0))?.collect())?;
        names.extend(self.0.lock().keys().cloned());
        for name in names {
            let lease = Lease::load(conn, &name)?;
            // A lease that is identified by log time may have been renewed without changing.
            let claimant =
                lease.as_ref().filter(|it| it.renewal == it.renewed_us).map(|it| it.holder);
            self.observe(name, lease, claimant);
        }
        Ok(())
    }
}

/// The name of the lock that `statement` may change, and the claim's [`Claim::holder`].
pub(crate) fn claimed(statement: &Statement) -> Option<(String, i64)> {
    let (claim, _) =
        [TAKE, RENEW, RELEASE].contains(&&*statement.sql).then(|| Claim::of(statement))??;
    Some((claim.name, claim.holder))
}

pub(super) fn is_renewal(statement: &Statement) -> bool {
    statement.sql == RENEW
}

fn key(name: &str) -> String {
    format!("lock:{name}")
}

/// Releases all locks.
pub(crate) fn release_all(conn: &Connection) -> Result<()> {
    internal::run(conn, "DELETE FROM _quorumlite_meta WHERE key >= 'lock:' AND key < 'lock;'")
}

/// The statement that fails unless the lock `name` still has this token.
pub fn guard(name: &str, token: u64) -> String {
    format!("{GUARD}'{token} {}'", name.replace('\'', "''"))
}

/// Whether `statements` is one statement of a [`Claim`], one acknowledgement of a feed or one change
/// of a token, and so writes no user data.
pub fn is_claim(statements: &[Statement]) -> bool {
    matches!(statements, [only] if [TAKE, RENEW, RELEASE].contains(&&*only.sql)
        || is_acknowledgement(only)
        || super::tokens::parse(only).is_some())
}

/// Whether `statement` is a lock pseudo-pragma.
pub(crate) fn is_lock_statement(statement: &Statement) -> bool {
    [TAKE, RENEW, RELEASE].contains(&&*statement.sql) || guarded(statement).is_some()
}

fn guarded(statement: &Statement) -> Option<(u64, String)> {
    let value = statement.sql.strip_prefix(GUARD).filter(|_| statement.params.is_empty())?;
    let value = identifier(value)?;
    let (token, name) = value.split_once(' ')?;
    Some((token.parse().ok()?, name.to_owned()))
}

/// Runs `statement` if it is a [`guard`]. Expiry is ignored: the holder is exclusive until another
/// takes the lock. So speculative execution and apply agree.
pub(crate) fn run_guard(
    conn: &Connection,
    statement: &Statement,
) -> Option<Result<StatementOutcome, Failure>> {
    let (token, name) = guarded(statement)?;
    Some(match Lease::load(conn, &name) {
        Ok(Some(lease)) if lease.token == token => Ok(StatementOutcome::default()),
        Ok(_) => Err(Failure::Statement(lock_lost(&name, token))),
        Err(error) => Err(Failure::Node(error)),
    })
}

/// Runs `statement` if it comes from a [`Claim`], at log index `index` and time `now_us`.
pub(crate) fn run_claim(
    conn: &Connection,
    statement: &Statement,
    index: u64,
    now_us: i64,
) -> Option<Result<StatementOutcome, Failure>> {
    let sql = [TAKE, RENEW, RELEASE].into_iter().find(|sql| *sql == statement.sql)?;
    let by_age = context::with(|c| c.feature_version.get()) >= RESILIENCE_FEATURE_VERSION;
    let parsed = Claim::of(statement).and_then(|(claim, appended)| match *appended {
        [] if !by_age => Some((claim, Expiry::ByLogTime)),
        [] => Some((claim, Expiry::ByAge(None))),
        [Value::Integer(renewal), Value::Integer(elapsed_us)] if by_age => {
            Some((claim, Expiry::ByAge(Some(Age { renewal, elapsed_us }))))
        }
        _ => None,
    });
    let Some((claim, expiry)) = parsed else {
        let message = format!("{sql} is internal: call lock()");
        return Some(Err(Failure::Statement(Error::config("CONFIG_LOCK", message))));
    };
    let answer = decide(conn, sql, claim, index, now_us, expiry).map_err(Failure::Node);
    Some(answer.map(|answer| StatementOutcome { rows: answer.rows(), ..Default::default() }))
}

/// How a request finds out whether the current lease has expired.
#[derive(Clone, Copy)]
enum Expiry {
    ByAge(Option<Age>),
    ByLogTime,
}

fn decide(
    conn: &Connection,
    sql: &str,
    claim: Claim,
    index: u64,
    now_us: i64,
    expiry: Expiry,
) -> Result<ClaimResult> {
    let Claim { name, holder, ttl_us, node_id } = claim;
    let token = match Lease::load(conn, &name)? {
        Some(own) if own.holder == holder && sql == RELEASE => {
            let delete = "DELETE FROM _quorumlite_meta WHERE key = ?1";
            internal::with(conn, delete, |s| s.execute([key(&name)]))?;
            return Ok(ClaimResult::Refused { left_us: 0 });
        }
        Some(own) if own.holder == holder => own.token,
        _ if sql != TAKE => return Ok(ClaimResult::Refused { left_us: 0 }),
        Some(mut other) => {
            // Log time was set back, possibly by years, so count it from now.
            if other.renewed_us > now_us {
                other.renewed_us = now_us;
                if let Expiry::ByLogTime = expiry {
                    other.renewal = now_us;
                }
                other.store(conn, &name)?;
            }
            let left_us = match expiry {
                Expiry::ByAge(age) => other.left_us(age),
                Expiry::ByLogTime => {
                    other.renewal.saturating_add(other.ttl_us).saturating_sub(now_us)
                }
            };
            if left_us > 0 {
                return Ok(ClaimResult::Refused { left_us });
            }
            index
        }
        None => index,
    };
    let renewal = match expiry {
        Expiry::ByAge(_) => index.cast_signed(),
        Expiry::ByLogTime => now_us,
    };
    Lease { token, holder, renewal, renewed_us: now_us, ttl_us, node_id }.store(conn, &name)?;
    Ok(ClaimResult::Held { token })
}

/// The error for a stale fencing token.
pub fn lock_lost(name: &str, token: u64) -> Error {
    let message = format!(
        "the lock {name:?} is no longer held with the token {token}: another client may hold it. \
         Acquire it again and check for concurrent changes"
    );
    Error::new(ErrorKind::Conflict, "LOCK_LOST", message).with_retryable(false)
}
