//! Records the user-defined function calls of a speculative write as [`RecordedCalls`].

use std::collections::BTreeMap;
use std::sync::Arc;

use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_base::statement::Statement;
use quorumlite_base::sync::Mutex;
use quorumlite_base::value::Value;
use rusqlite::Connection;
use rusqlite::functions::Context;

use crate::exec::compile;
use crate::exec::cursor::StatementOutcome;
use crate::exec::execute::run_in_transaction;
use crate::exec::recorded_calls::{CallKey, RESULT_OVERHEAD, RecordedCalls, is_free};
use crate::feature_versions::COMPATIBILITY_FEATURE_VERSION;
use crate::runtime::callbacks::Callbacks;
use crate::runtime::context::CallbackScope;
use crate::runtime::error::Failure;
use crate::sql::{identifier, tokens, verb};
use crate::state::meta;

/// The maximum bytes of results per statement. A command has space for these and the statement.
const MAX_BYTES: usize = 15 << 20;

#[derive(Default)]
struct Recording {
    given: BTreeMap<CallKey, Value>,
    earlier: BTreeMap<CallKey, Value>,
    bytes: usize,
}

/// Runs a statement that is not a query, within [`CallbackScope::run`] and the savepoint that
/// `undo` rolls back to. `answers` receives the recorded calls, even on failure. The results
/// of an `earlier` run are reused, since the caller may have read what they wrote.
pub(crate) fn run(
    conn: &Connection,
    statement: &Statement,
    virtual_tables: bool,
    callbacks: &Callbacks,
    undo: &str,
    earlier: Option<&RecordedCalls>,
    answers: &mut Option<Arc<RecordedCalls>>,
) -> Result<StatementOutcome, Failure> {
    let mut outcome = run_in_transaction(conn, statement, virtual_tables);
    if outcome.is_ok() {
        return outcome;
    }
    let mut calls = RecordedCalls::default();
    let earlier = earlier.map(|calls| calls.given.iter().cloned().collect()).unwrap_or_default();
    let recording = Arc::new(Mutex::new(Recording { earlier, ..Recording::default() }));
    while let Err(Failure::Statement(error)) = &outcome
        && !conn.is_autocommit()
        && let Some(name) =
            callbacks.missing_write_function(error).filter(|name| !calls.names.contains(name))
        && is_free(conn, &name).map_err(Failure::Node)?
    {
        if used_in_table_definition(&statement.sql, &name) {
            CallbackScope::refuse(not_in_tables(&name));
            break;
        }
        if !callbacks.is_deterministic(&name) {
            let version = meta::load_feature_version(conn).map_err(Failure::Node)?;
            if version < COMPATIBILITY_FEATURE_VERSION {
                CallbackScope::refuse(needs_upgrade(&name));
                break;
            }
            calls.nondeterministic.push(name.clone());
        }
        compile::roll_back_to(conn, undo).map_err(Failure::Node)?;
        calls.names.push(name);
        let recording = recording.clone();
        let answer = move |name: &str, call_key, context: &Context<'_>| {
            call_and_record(&recording, name, call_key, context)
        };
        outcome = calls.run_with(conn, statement, virtual_tables, answer);
    }
    if !calls.names.is_empty() {
        let given = std::mem::take(&mut recording.lock().given).into_iter().collect();
        *answers = Some(Arc::new(RecordedCalls { given, ..calls }));
    }
    outcome
}

/// The first result for a key holds for the whole statement, as it will on the replicas.
fn call_and_record(
    recording: &Mutex<Recording>,
    name: &str,
    call_key: CallKey,
    context: &Context<'_>,
) -> rusqlite::Result<Value> {
    if let Some(known) = recording.lock().given.get(&call_key) {
        return Ok(known.clone());
    }
    let earlier = recording.lock().earlier.remove(&call_key);
    CallbackScope::compute(name, context, earlier, |value| {
        let mut recording = recording.lock();
        recording.bytes += RESULT_OVERHEAD + value.size();
        recording.given.insert(call_key, value.clone());
        if recording.bytes > MAX_BYTES { Err(too_many(name)) } else { Ok(()) }
    })
}

/// Whether `sql` may use the function `name` in a column or constraint. Every node must be able to
/// evaluate those, to read and check its rows.
fn used_in_table_definition(sql: &str, name: &str) -> bool {
    let tokens: Vec<&str> = tokens(sql).collect();
    let is = |token: &str, word| token.eq_ignore_ascii_case(word);
    let is_table = tokens.get(1).is_some_and(|token| is(token, "TABLE"));
    let defines = is_table && (is(verb(sql), "CREATE") || is(verb(sql), "ALTER"));
    let selects = tokens
        .iter()
        .find(|token| is(token, "AS") || **token == "(")
        .is_some_and(|first| is(first, "AS") && is(verb(sql), "CREATE"));
    // These are operators, too.
    let is_operator = ["match", "regexp", "like", "glob"].contains(&name);
    let calls = tokens.windows(2).any(|pair| {
        (pair[1] == "(" || is_operator)
            && identifier(pair[0]).is_some_and(|called| is(&called, name))
    });
    defines && !selects && calls
}

fn not_in_tables(name: &str) -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_CALLBACK",
        format!(
            "the function {name}() exists only on this connection, but every node has to evaluate \
             generated columns and CHECK constraints by itself: store its result in a plain \
             column, or call it in a trigger or an index"
        ),
    )
}

fn needs_upgrade(name: &str) -> Error {
    let message = format!(
        "{name}() is not declared deterministic, so a write can call it only from feature version \
         {COMPATIBILITY_FEATURE_VERSION}: upgrade all members"
    );
    Error::config("CONFIG_FEATURE", message)
}

fn too_many(name: &str) -> Error {
    Error::new(
        ErrorKind::Busy,
        "BUSY_COMMAND_TOO_LARGE",
        format!(
            "the results of {name}() are replicated and exceed the limit of {} MiB per statement \
             ({} bytes for each number): process fewer rows per statement",
            MAX_BYTES >> 20,
            RESULT_OVERHEAD + Value::Integer(0).size(),
        ),
    )
    .with_retryable(false)
}
