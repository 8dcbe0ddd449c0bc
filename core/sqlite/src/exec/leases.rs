//! [`Lease`]: the holder of a distributed lock, stored in `_quorumlite_meta`.
//!
//! Leases change through pseudo-pragmas in ordinary commands, so each change is applied once. Users
//! cannot write these rows, backups omit them, and a load keeps them.
//!
//! A lock has one holder in the log: expiry uses log time, and the fencing token is the log index.

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_base::value::Value;
use rusqlite::{Connection, OptionalExtension};

use crate::exec::cursor::StatementOutcome;
use crate::exec::feed_pragmas::is_acknowledgement;
use crate::runtime::error::Failure;
use crate::runtime::internal;
use crate::sql::identifier;
use crate::state::meta;

const TAKE: &str = "PRAGMA quorumlite_lock_take";
const RENEW: &str = "PRAGMA quorumlite_lock_renew";
const RELEASE: &str = "PRAGMA quorumlite_lock_release";
const GUARD: &str = "PRAGMA quorumlite_lock_held = ";
const FIND: &str = "SELECT value FROM _quorumlite_meta WHERE key = ?1";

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
        self.statement(TAKE)
    }

    /// Renews the lease if this claim holds it. Returns a [`ClaimResult`].
    pub fn renew(&self) -> Statement {
        self.statement(RENEW)
    }

    /// Releases the lock if this claim holds it.
    pub fn release(&self) -> Statement {
        self.statement(RELEASE)
    }

    fn statement(&self, sql: &str) -> Statement {
        let Claim { name, holder, ttl_us, node_id } = self.clone();
        Statement::new(sql, [name.into(), holder.into(), ttl_us.into(), Value::from(node_id)])
    }

    fn of(params: &Params) -> Option<Claim> {
        let Params::Positional(values) = params else { return None };
        let [name, holder, ttl_us, node_id] = &values[..] else { return None };
        let text = |v: &Value| v.as_str().filter(|s| s.len() <= LONGEST_NAME).map(String::from);
        let (holder, ttl_us) = (holder.as_i64()?, ttl_us.as_i64().filter(|us| *us > 0)?);
        Some(Claim { name: text(name)?, holder, ttl_us, node_id: text(node_id)? })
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
    holder: i64,
    /// The time of the last renewal, by the replicated clock.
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

    /// The remaining time at `now_us`, or 0 if the lease has expired.
    pub fn left_us(&self, now_us: i64) -> i64 {
        self.renewed_us.saturating_add(self.ttl_us).saturating_sub(now_us).max(0)
    }

    fn parse(text: &str) -> Option<Lease> {
        let mut fields = text.splitn(5, ' ');
        Some(Lease {
            token: fields.next()?.parse().ok()?,
            holder: fields.next()?.parse().ok()?,
            renewed_us: fields.next()?.parse().ok()?,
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
        let Lease { token, holder, renewed_us, ttl_us, node_id } = self;
        meta::put(conn, &key(name), format!("{token} {holder} {renewed_us} {ttl_us} {node_id}"))
    }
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
    let Some(claim) = Claim::of(&statement.params) else {
        let message = format!("{sql} is internal: call lock()");
        return Some(Err(Failure::Statement(Error::config("CONFIG_LOCK", message))));
    };
    let answer = decide(conn, sql, claim, index, now_us).map_err(Failure::Node);
    Some(answer.map(|answer| StatementOutcome { rows: answer.rows(), ..Default::default() }))
}

fn decide(
    conn: &Connection,
    sql: &str,
    claim: Claim,
    index: u64,
    now_us: i64,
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
        // The replicated clock was set back, possibly by years, so restart the lease.
        Some(other) if other.renewed_us > now_us => {
            let left_us = other.ttl_us;
            Lease { renewed_us: now_us, ..other }.store(conn, &name)?;
            return Ok(ClaimResult::Refused { left_us });
        }
        Some(other) if other.left_us(now_us) > 0 => {
            return Ok(ClaimResult::Refused { left_us: other.left_us(now_us) });
        }
        _ => index,
    };
    Lease { token, holder, renewed_us: now_us, ttl_us, node_id }.store(conn, &name)?;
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
