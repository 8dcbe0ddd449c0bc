//! [`RecordedCalls`]: the results of user-defined functions during speculative execution.
//!
//! They are replicated with the transaction and replace the functions during apply, so no replica
//! needs the application's code. A call that was not recorded makes the commit a conflict.
//!
//! The functions exist for one statement only. Afterwards the connection must behave like that of a
//! restarted node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::Statement;
use quorumlite_base::sync::Mutex;
use quorumlite_base::value::Value;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, ffi};
use sha2::{Digest, Sha256};

use crate::exec::compile;
use crate::exec::cursor::StatementOutcome;
use crate::exec::execute::run_in_transaction;
use crate::functions::user_defined::to_sql;
use crate::policy::analyze;
use crate::runtime::error::Failure;
use crate::runtime::limits::MAX_ARGUMENTS;
use crate::runtime::{budget, error, internal, memory};
use crate::sql::{identifier, tokens};
use crate::state::hashing::{BLOB, INTEGER, NULL, REAL, TEXT, finish_128, update};

/// A 128-bit hash of a function's name and arguments. For a nondeterministic function, the number
/// of earlier calls with that hash is added to it. Part of the replicated format.
pub(crate) type CallKey = [u8; 16];

/// The maximum encoded overhead of one result, in bytes.
pub(crate) const RESULT_OVERHEAD: usize = 25;

/// The cost of a call in steps, and the argument bytes per additional step.
const CALL_STEPS: u64 = 40;
const BYTES_PER_STEP: usize = 2;

const NOT_RECORDED: &str = "this call of a user-defined function was not recorded";

#[derive(Debug, Clone, Default, PartialEq)]
pub struct RecordedCalls {
    /// The function names in lower case, including those compiled but never called.
    pub names: Vec<String>,
    /// Those of `names` that have a result for each call, rather than for each list of arguments.
    pub nondeterministic: Vec<String>,
    /// Sorted by key.
    pub given: Vec<(CallKey, Value)>,
}

impl RecordedCalls {
    /// The size that counts toward limits, in bytes. At least the encoded size.
    pub fn size(&self) -> usize {
        let names: usize =
            self.names.iter().chain(&self.nondeterministic).map(|name| name.len() + 4).sum();
        names + self.given.iter().map(|(_, value)| RESULT_OVERHEAD + value.size()).sum::<usize>()
    }

    /// As [`run_in_transaction`], with the recorded results in place of the functions.
    pub(crate) fn replay(
        self: &Arc<Self>,
        conn: &Connection,
        statement: &Statement,
        virtual_tables: bool,
    ) -> Result<StatementOutcome, Failure> {
        let answers = self.clone();
        let answer = move |_: &str, call_key: CallKey, _: &Context<'_>| {
            let at = answers.given.binary_search_by_key(&call_key, |(asked, _)| *asked);
            at.map(|at| answers.given[at].1.clone())
                .map_err(|_| failed(ffi::SQLITE_ERROR, NOT_RECORDED))
        };
        self.run_with(conn, statement, virtual_tables, answer)
    }

    /// Whether the statement failed on a call that was not recorded.
    pub(crate) fn is_missing_call(error: &Error) -> bool {
        error.message() == NOT_RECORDED
    }

    /// As [`run_in_transaction`], with `answer` supplying the functions' results. A failed
    /// statement has no effect.
    pub(crate) fn run_with(
        &self,
        conn: &Connection,
        statement: &Statement,
        virtual_tables: bool,
        answer: impl Fn(&str, CallKey, &Context<'_>) -> rusqlite::Result<Value> + Clone + Send + 'static,
    ) -> Result<StatementOutcome, Failure> {
        self.check_indexes(conn)?;
        // SQLite cannot change functions while a statement is active, and virtual tables keep
        // theirs active until a savepoint.
        internal::run(conn, "SAVEPOINT quorumlite_answers").map_err(Failure::Node)?;
        // How SQLite interprets an index depends on the functions defined when the schema loads.
        internal::reload_schema(conn).map_err(Failure::Node)?;
        let mut names = Vec::new();
        for name in &self.names {
            if is_free(conn, name).map_err(Failure::Node)? {
                names.push(name);
            }
        }
        // Define every arity, since SQLite treats a schema that calls a known function with another
        // arity as corrupt. A variadic definition would be hidden by the entries that removed
        // functions leave behind.
        let arities = || (0..=MAX_ARGUMENTS).map(i32::from);
        let each = || names.iter().flat_map(|name| arities().map(move |n| (*name, n)));
        conn.flush_prepared_statement_cache();
        let outcome = each()
            .try_for_each(|(name, arity)| {
                define(conn, name, arity, !self.nondeterministic.contains(name), answer.clone())
            })
            .map_err(node_failure)
            .and_then(|()| run_in_transaction(conn, statement, virtual_tables));
        let ended = end_savepoint(conn, outcome.is_err());
        conn.flush_prepared_statement_cache();
        each()
            .try_for_each(|(name, arity)| conn.remove_function(&**name, arity))
            .map_err(node_failure)?;
        if matches!(outcome, Err(Failure::Node(_))) || conn.is_autocommit() {
            // The transaction is lost. SQLite reloads the schema if the transaction changed it.
            internal::batch(conn, "PRAGMA writable_schema = RESET").map_err(Failure::Node)?;
            return outcome;
        }
        ended.map_err(Failure::Node)?;
        let has_stale_caches =
            analyze::changes(statement) || is_in_a_view(conn, &names).map_err(Failure::Node)?;
        if has_stale_caches {
            budget::charge(compile::schema_load_cost(conn).map_err(Failure::Node)?);
        }
        // Virtual tables may have reloaded the schema at a savepoint. That is not charged, since
        // `virtual_tables` can differ between nodes.
        if has_stale_caches || virtual_tables {
            analyze::reload(conn).map_err(Failure::Node)?;
        }
        outcome
    }

    /// Refuses a nondeterministic function that an index calls. SQLite would report the schema as
    /// corrupt if it reloaded it during the statement.
    fn check_indexes(&self, conn: &Connection) -> Result<(), Failure> {
        if self.nondeterministic.is_empty() {
            return Ok(());
        }
        let indexes = definitions(conn, "index").map_err(Failure::Node)?;
        let mut called =
            indexes.iter().flat_map(|sql| called_in_index(&String::from_utf8_lossy(sql)));
        let Some(name) = called.find(|name| self.nondeterministic.contains(name)) else {
            return Ok(());
        };
        let message = format!("an index uses the function {name}(): declare it deterministic");
        Err(Failure::Statement(Error::new(ErrorKind::Forbidden, "FORBIDDEN_CALLBACK", message)))
    }
}

/// The names of the functions that a CREATE INDEX statement may call, in lower case.
pub(crate) fn called_in_index(sql: &str) -> Vec<String> {
    let tokens: Vec<&str> = tokens(sql).skip_while(|token| *token != "(").collect();
    let called =
        tokens.windows(2).filter(|pair| pair[1] == "(").filter_map(|pair| identifier(pair[0]));
    let names: BTreeSet<String> = called.map(|name| name.to_ascii_lowercase()).collect();
    names.into_iter().collect()
}

/// The SQL of the schema's objects of one `kind`.
fn definitions(conn: &Connection, kind: &str) -> Result<Vec<Vec<u8>>> {
    // Automatic indexes have no SQL.
    let all: Vec<Option<Vec<u8>>> = internal::with(
        conn,
        &format!("SELECT CAST(sql AS BLOB) FROM sqlite_schema WHERE type = '{kind}'"),
        |objects| objects.query_map([], |row| row.get(0))?.collect(),
    )?;
    Ok(all.into_iter().flatten().collect())
}

fn end_savepoint(conn: &Connection, failed: bool) -> Result<()> {
    if conn.is_autocommit() {
        return Ok(());
    }
    if failed {
        internal::run(conn, "ROLLBACK TO quorumlite_answers")?;
        // A savepoint makes virtual tables finish their active statements.
        internal::run(conn, "SAVEPOINT quorumlite_answers")?;
        internal::run(conn, "RELEASE quorumlite_answers")?;
    }
    internal::run(conn, "RELEASE quorumlite_answers")
}

/// Whether `name` can be defined temporarily. Removing it would also remove a built-in of that
/// name.
///
/// # Errors
/// A local failure.
pub(crate) fn is_free(conn: &Connection, name: &str) -> Result<bool> {
    let is_plain = name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_');
    if !is_plain || name.is_empty() || name.len() > 255 || name.starts_with("sqlite_") {
        return Ok(false);
    }
    match internal::parse(conn, &format!("SELECT \"{name}\"()")) {
        Err(e) if e.code() == "SQLITE_ERROR" => Ok(e.message().starts_with("no such function")),
        parsed => parsed.map(|()| false),
    }
}

/// Whether a view mentions one of `names`. SQLite caches a view's resolved columns.
fn is_in_a_view(conn: &Connection, names: &[&String]) -> Result<bool> {
    let views = definitions(conn, "view")?;
    let has = |view: &[u8], name: &str| memchr::memmem::find(view, name.as_bytes()).is_some();
    let mut views = views.iter().map(|view| view.to_ascii_lowercase());
    Ok(views.any(|view| names.iter().any(|name| has(&view, name))))
}

fn define(
    conn: &Connection,
    name: &str,
    arity: i32,
    deterministic: bool,
    answer: impl Fn(&str, CallKey, &Context<'_>) -> rusqlite::Result<Value> + Send + 'static,
) -> rusqlite::Result<()> {
    let mut flags = FunctionFlags::SQLITE_UTF8;
    flags.set(FunctionFlags::SQLITE_DETERMINISTIC, deterministic);
    let own = name.to_owned();
    let counts = Mutex::new(BTreeMap::<CallKey, u128>::new());
    conn.create_scalar_function(name, arity, flags, move |context| {
        let mut key = call_key(&own, context)?;
        if !deterministic {
            let earlier = *counts.lock().entry(key).and_modify(|count| *count += 1).or_default();
            key = u128::from_be_bytes(key).wrapping_add(earlier).to_be_bytes();
        }
        answer(&own, key, context).map(to_sql)
    })
}

fn call_key(name: &str, context: &Context<'_>) -> rusqlite::Result<CallKey> {
    let mut hash = Sha256::new();
    let mut size = 0;
    let mut add = |tag, bytes: &[u8]| {
        size += bytes.len();
        update(&mut hash, tag, bytes);
    };
    add(TEXT, name.as_bytes());
    for i in 0..context.len() {
        match memory::without_limit(|| context.get_raw(i)) {
            ValueRef::Null => add(NULL, &[]),
            ValueRef::Integer(v) => add(INTEGER, &v.to_le_bytes()),
            ValueRef::Real(v) => add(REAL, &v.to_bits().to_le_bytes()),
            ValueRef::Text(v) => add(TEXT, v),
            ValueRef::Blob(v) => add(BLOB, v),
        }
    }
    if !budget::charge_work(CALL_STEPS + (size / BYTES_PER_STEP) as u64) {
        return Err(failed(ffi::SQLITE_INTERRUPT, "interrupted"));
    }
    Ok(finish_128(hash))
}

fn failed(code: i32, message: &str) -> rusqlite::Error {
    rusqlite::Error::SqliteFailure(ffi::Error::new(code), Some(message.to_owned()))
}

fn node_failure(error: rusqlite::Error) -> Failure {
    let error = error::internal(error);
    Failure::Node(internal::node_error(
        "SQLITE_MISUSE",
        format!("a user-defined function cannot be defined or removed: {}", error.message()),
    ))
}
