//! [`Preflight`]: compiles writes on a separate connection, under a deadline, before they are
//! proposed. A statement that stalls or crashes the compiler must not reach the replicas.
//!
//! Other errors are left to apply, because this node's schema may be behind.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::ptr;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::env::threads;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::sync::{Mutex, MutexGuard};
use rusqlite::{Connection, ffi};

use crate::exec::{compile, connection};
use crate::policy::analyze;
use crate::policy::authorizer::UserStatement;
use crate::policy::compile_cost::CompileCost;
use crate::runtime::context::CompileDeadline;
use crate::runtime::limits::CACHED_SQL;
use crate::runtime::memory::MemoryLimit;
use crate::runtime::{context, error, internal, stack};
use crate::sql::{begins_with, first_keyword};

/// The CPU time limit for one compilation. Normal statements take milliseconds at most.
const COMPILE_TIME: Duration = Duration::from_secs(1);
/// The limit for all statements of a write. Those faster than `NEGLIGIBLE` are not counted.
const TOTAL_COMPILE_TIME: Duration = Duration::from_secs(10);
const NEGLIGIBLE: Duration = Duration::from_micros(200);
/// Compiler steps between clock checks. A single step can be slow.
const STEPS: i32 = 1;
/// The capacity of the caches of compiled texts.
const CACHE_CAPACITY: usize = 8192;
/// The maximum number of concurrent compilations.
const CONNECTIONS: usize = 2;
/// How long to wait for one connection before trying the next.
const LOCK_WAIT: Duration = Duration::from_millis(20);
/// The statements worth compiling. Some others take effect during compilation.
const COMPILED: [&str; 8] =
    ["INSERT", "REPLACE", "UPDATE", "DELETE", "WITH", "SELECT", "VALUES", "CREATE"];

impl CompileDeadline {
    /// The deadline for a compilation that starts at this thread's CPU time `begun`.
    fn after(begun: Duration) -> CompileDeadline {
        CompileDeadline { earliest: env::now() + COMPILE_TIME, processor: begun + COMPILE_TIME }
    }

    fn is_reached(self) -> bool {
        env::now() >= self.earliest && threads::processor_time() >= self.processor
    }
}

pub struct Preflight {
    path: PathBuf,
    connections: [Mutex<Option<Connection>>; CONNECTIONS],
    /// Hashes of texts that have compiled with this schema.
    known: Mutex<foldhash::HashSet<u64>>,
    /// The CPU time of slow compilations.
    long: Mutex<HashMap<u64, Duration>>,
    hasher: RandomState,
}

/// A guard that keeps the connections of a [`Preflight`] closed.
pub struct Closed<'a>(#[expect(dead_code)] [MutexGuard<'a, Option<Connection>>; CONNECTIONS]);

impl Preflight {
    /// Creates the checker for the database at `path`. Connections open on demand.
    pub fn new(path: &Path) -> Preflight {
        Preflight {
            path: path.to_path_buf(),
            connections: Default::default(),
            known: Mutex::default(),
            long: Mutex::default(),
            hasher: RandomState::new(),
        }
    }

    /// Clears the cache after a possible schema change.
    pub fn forget(&self) {
        self.known.lock().clear();
        self.long.lock().clear();
    }

    /// Closes the connections, and keeps them closed.
    pub fn close(&self) -> Closed<'_> {
        self.forget();
        Closed(self.connections.each_ref().map(|c| {
            let mut connection = c.lock();
            *connection = None;
            connection
        }))
    }

    /// The texts that [`Preflight::check`] has to compile, with their hashes. Usually none.
    pub fn unknown_texts<'a>(&self, texts: impl Iterator<Item = &'a str>) -> Vec<(u64, String)> {
        let mut before = None;
        let hashes = texts
            .filter(|sql| before.replace(*sql) != Some(sql))
            .map(|sql| (self.hasher.hash_one(sql), sql));
        let known = self.known.lock();
        let mut seen = HashSet::new();
        hashes
            .filter(|(hash, _)| !known.contains(hash) && seen.insert(*hash))
            .filter(|(_, sql)| is_compiled(sql))
            .map(|(hash, sql)| (hash, sql.to_owned()))
            .collect()
    }

    fn remember(&self, hash: u64, took: Duration) {
        if took >= NEGLIGIBLE {
            let mut long = self.long.lock();
            if long.len() >= CACHE_CAPACITY {
                long.clear();
            }
            long.insert(hash, took);
        }
        let mut known = self.known.lock();
        if known.len() >= CACHE_CAPACITY {
            known.clear();
        }
        known.insert(hash);
    }

    /// The total time to compile `texts`. Each counts once, and again after a schema change. Texts
    /// too long to cache count every time.
    fn total_compile_time<'a>(&self, texts: impl Iterator<Item = &'a str> + Clone) -> Duration {
        let of_several = texts.clone().nth(1).map(|_| self.long.lock());
        let Some(long) = of_several.filter(|long| !long.is_empty()) else { return Duration::ZERO };
        let mut compiled = HashSet::new();
        let mut all = Duration::ZERO;
        for sql in texts {
            if analyze::changes_schema(sql) {
                compiled.clear();
            }
            let hash = self.hasher.hash_one(sql);
            if compiled.insert(hash) || sql.len() > CACHED_SQL {
                all += long.get(&hash).copied().unwrap_or_default();
            }
        }
        all
    }

    /// The first free connection, or `None` once `deadline` has passed.
    fn connection(&self, deadline: Instant) -> Option<MutexGuard<'_, Option<Connection>>> {
        let mut slot = 0;
        let mut wait = Duration::ZERO;
        loop {
            let next = &self.connections[slot % CONNECTIONS];
            if let Some(connection) = next.try_lock_for(wait) {
                return Some(connection);
            }
            slot += 1;
            if slot >= CONNECTIONS {
                let left = deadline.checked_duration_since(env::now())?;
                wait = LOCK_WAIT.min(left);
            }
        }
    }
}

fn is_compiled(sql: &str) -> bool {
    begins_with(sql, &COMPILED)
}

impl Preflight {
    /// Checks the total compilation time of `texts`. Call this after [`Preflight::check`].
    ///
    /// # Errors
    /// `Sql` (`SQL_TOO_COMPLEX`).
    pub fn check_total_time<'a>(&self, texts: impl Iterator<Item = &'a str> + Clone) -> Result<()> {
        if self.total_compile_time(texts) < TOTAL_COMPILE_TIME {
            return Ok(());
        }
        Err(compile::too_complex().with_message(
            "the statements of this write take too long to compile in total: split it into several writes"
                .to_owned(),
        ))
    }

    /// Compiles every text from [`Preflight::unknown_texts`]. Blocks, and calls `begun` once it has
    /// a connection.
    ///
    /// # Errors
    /// `Sql` (`SQL_TOO_COMPLEX`) if one exceeds a limit; `Timeout` if `deadline` passes first.
    /// Other statement errors are not reported.
    pub fn check(
        &self,
        texts: &[(u64, String)],
        deadline: Instant,
        begun: impl FnOnce(),
    ) -> Result<()> {
        let Some(mut slot) = self.connection(deadline) else { return Err(not_compiled()) };
        begun();
        if let Some(connection) = &*slot
            && internal::reload_schema(connection).is_err()
        {
            *slot = None;
        }
        for (hash, sql) in texts {
            let connection = match &mut *slot {
                Some(connection) => connection,
                // If opening fails, the limits during apply still hold.
                none => match open(&self.path) {
                    Ok(connection) => {
                        // Loading the schema must not count as compilation time.
                        _ = internal::reload_schema(&connection);
                        none.insert(connection)
                    }
                    Err(e) => {
                        tracing::debug!(error = %e, "skipping the preflight check: cannot open a connection");
                        return Ok(());
                    }
                },
            };
            if env::now() >= deadline {
                return Err(not_compiled());
            }
            let (code, took) = stack::with_deep_stack(|| {
                let begun = threads::processor_time();
                let code = compile(connection, sql, CompileDeadline::after(begun));
                (code, threads::processor_time().saturating_sub(begun))
            })
            .map_err(error::internal)?;
            // Check the time again: SQLite does not poll everywhere, and reports interrupts under
            // various codes.
            if code.is_none() || took >= COMPILE_TIME {
                return Err(compile::too_complex());
            }
            if code == Some(ffi::SQLITE_OK) {
                self.remember(*hash, took);
            }
        }
        Ok(())
    }
}

fn not_compiled() -> Error {
    Error::new(
        ErrorKind::Timeout,
        "TIMEOUT",
        "the write timed out while waiting to be compiled, before it was proposed: it has no \
         effect",
    )
}

fn open(path: &Path) -> Result<Connection> {
    let mut conn = connection::open_compiler(path)?;
    let should_stop =
        || context::with(|c| c.compile_deadline.get()).is_some_and(CompileDeadline::is_reached);
    conn.progress_handler(STEPS, Some(should_stop)).map_err(error::internal)?;
    Ok(conn)
}

/// Compiles the first statement of `sql` and returns SQLite's primary result code, or `None` if it
/// exceeds the limits that apply enforces.
fn compile(conn: &Connection, sql: &str, bound: CompileDeadline) -> Option<i32> {
    let Ok(length) = i32::try_from(sql.len()) else { return Some(ffi::SQLITE_TOOBIG) };
    let user = UserStatement::begin(first_keyword(sql));
    let compile_cost = CompileCost::begin(sql);
    // SQLite calls no hook but the allocator while it expands views.
    let memory_limit = MemoryLimit::compiling();
    let _deadline = context::scoped(|c| &c.compile_deadline, Some(bound));
    let mut statement = ptr::null_mut();
    // SAFETY: the handle is open and exclusive to this thread; the text has `length` bytes; the
    // statement is finalized, and `sqlite3_finalize` accepts null.
    let code = unsafe {
        let code = ffi::sqlite3_prepare_v3(
            conn.handle(),
            sql.as_ptr().cast(),
            length,
            0,
            &mut statement,
            ptr::null_mut(),
        );
        ffi::sqlite3_finalize(statement);
        code
    };

    drop(user.denial());
    let exceeds_limits = compile_cost.is_exceeded() || memory_limit.was_refused();
    if exceeds_limits { None } else { Some(code & 0xff) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A paused process or a busy CPU must not count against the statement.
    #[test]
    fn the_compile_deadline_counts_cpu_time() {
        let processor = threads::processor_time() + Duration::from_millis(50);
        let bound = CompileDeadline { earliest: Instant::now(), processor };
        std::thread::sleep(Duration::from_millis(100));
        assert!(!bound.is_reached());
        while threads::processor_time() < processor {}
        assert!(bound.is_reached());
    }
}
