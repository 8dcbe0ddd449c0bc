//! [`NativeConnection`]: a blocking session for the synchronous drivers
//! (`ts/blocking/connection.ts`).
//!
//! A statement's result stays here until the next call takes it. It is not wrapped in a native
//! object, because Node.js frees those only between event loop iterations, and a synchronous
//! program may run millions of statements in one.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::mpsc::{Receiver, TryRecvError, channel};

use napi::bindgen_prelude::{Either, FromNapiValue, Null, Object, Unknown};
use napi::{Env, Result, ValueType};
use napi_derive::napi;
use quorumlite::driver::{self, CallbackRelay};
use quorumlite::{Callbacks, Cancel, RowStream, Rows, Session, Statement, TransactionResult};

use crate::convert::{Plain, plain_statement};
use crate::operation::{BLOCKING_LIMIT, Blocked, block, ended, guarded, wait};
use crate::outcome::{Failure, Success, given};
use crate::rows::add_rows;
use crate::runtime::runtime;
use crate::session::NativeSession;
use crate::stream::NativeStream;
use crate::value::{Integer, JsSqlValue};

/// Null on success; otherwise `{ failure }`, `{ call }` for a user-defined function to run, or
/// `{ rest }` for success with a stream of further rows.
type Step<'e> = Result<Option<Object<'e>>>;

/// A result with the first rows, and a stream of any others.
type Executed = (TransactionResult, Option<RowStream>);

/// Rows that were not taken yet.
enum PendingRows {
    Result(TransactionResult),
    Batch(Rows),
}

/// A query without its values (`ts/blocking/query-cache.ts`).
#[derive(Default)]
struct CachedQuery {
    sql: String,
    names: Option<Vec<String>>,
    expected: String,
}

/// A statement that waits for the answer of a function.
struct Waiting {
    relay: Rc<CallbackRelay>,
    result: Receiver<Blocked<Executed>>,
}

/// Rolls back when it is garbage collected.
#[napi]
pub struct NativeConnection {
    session: Session,
    never: Cancel,
    /// Set once a user-defined function exists.
    relay: RefCell<Option<Rc<CallbackRelay>>>,
    /// For each function, whether it takes integers as BigInts.
    bigints: RefCell<Vec<bool>>,
    waiting: Cell<Option<Waiting>>,
    held: Cell<Option<PendingRows>>,
    cached: RefCell<Vec<CachedQuery>>,
}

impl NativeConnection {
    pub(crate) fn new(session: Session) -> Self {
        NativeConnection {
            session,
            never: Cancel::new(),
            relay: RefCell::default(),
            bigints: RefCell::default(),
            waiting: Cell::default(),
            held: Cell::default(),
            cached: RefCell::default(),
        }
    }

    fn execute<'e>(&self, env: &'e Env, statement: Statement) -> Step<'e> {
        let session = self.session.clone();
        let work = async move { session.execute_streaming(statement.sql, statement.params).await };
        let Some(relay) = self.relay.borrow().clone() else {
            return self.end(env, block(work));
        };
        let runtime = match runtime() {
            Ok(runtime) => runtime,
            Err(e) => return ended(env, e).map(Some),
        };
        relay.clear();
        // The statement runs on another thread, so that this one can run its functions.
        let (running, wake, (sender, result)) = (runtime.spawn(work), relay.waker(), channel());
        runtime.spawn(async move {
            _ = sender.send(running.await.map_or(Err(Failure::Panic), |result| Ok(result?)));
            wake();
        });
        self.follow(env, Waiting { relay, result })
    }

    /// Waits until the statement ends or calls a function.
    fn follow<'e>(&self, env: &'e Env, waiting: Waiting) -> Step<'e> {
        let call = loop {
            if let Some(call) = waiting.relay.next_call() {
                break call;
            }
            match waiting.result.try_recv() {
                Err(TryRecvError::Empty) => {}
                result => {
                    return self.end(env, result.unwrap_or(Err(Failure::Panic)));
                }
            }
        };
        let bigint = self.bigints.borrow().get(call.callback as usize) == Some(&true);
        let arguments: Vec<_> = call.arguments.iter().map(|v| JsSqlValue(v, bigint)).collect();
        let mut step = Object::new(env)?;
        step.set("call", (call.callback, call.method, call.group, arguments))?;
        self.waiting.set(Some(waiting));
        Ok(Some(step))
    }

    fn end<'e>(&self, env: &'e Env, result: Blocked<Executed>) -> Step<'e> {
        match result {
            Ok((result, rest)) => {
                self.held.set(Some(PendingRows::Result(result)));
                let Some(rest) = rest else { return Ok(None) };
                let mut step = Object::new(env)?;
                step.set("rest", NativeStream::new(rest, false))?;
                Ok(Some(step))
            }
            Err(failure) => ended(env, failure).map(Some),
        }
    }
}

#[napi]
impl NativeConnection {
    /// Runs a statement. With `inline`, a read that needs no waiting runs on this thread.
    #[napi]
    pub fn start<'e>(
        &self,
        env: &'e Env,
        sql: String,
        names: Option<Vec<String>>,
        values: Vec<Plain>,
        inline: bool,
    ) -> Step<'e> {
        let statement = plain_statement(sql, names, values);
        if inline {
            match guarded(|| self.session.try_query_blocking(&statement, self.never.clone())) {
                Ok(Some(result)) => return self.end(env, Ok((result, None))),
                Ok(None) => {}
                Err(Failure::Core(e)) if e.code() == "BUSY_RESULT_TOO_LARGE" => {}
                Err(failure) => return self.end(env, Err(failure)),
            }
        }
        self.execute(env, statement)
    }

    /// Stores a query for `read`. `expected` is as for `rows`.
    #[napi]
    pub fn keep(&self, index: u8, sql: String, names: Option<Vec<String>>, expected: String) {
        let (mut cached, index) = (self.cached.borrow_mut(), usize::from(index));
        if cached.len() <= index {
            cached.resize_with(index + 1, CachedQuery::default);
        }
        cached[index] = CachedQuery { sql, names, expected };
    }

    /// Combines `start` and `rows` for a cached query that finishes inline with the expected
    /// columns. Otherwise adds nothing and returns false. `values` is an array, or a single
    /// non-object value.
    #[napi]
    #[allow(clippy::too_many_arguments, reason = "a call costs as much as a tenth of such a read")]
    pub fn read(
        &self,
        env: &Env,
        index: u8,
        values: Unknown<'_>,
        add: Unknown<'_>,
        into: Unknown<'_>,
        limit: u32,
        bigint: bool,
    ) -> Result<bool> {
        let values = match values.get_type()? {
            ValueType::Object => Vec::from_unknown(values)?,
            _ => vec![Plain::from_unknown(values)?],
        };
        let mut all = self.cached.borrow_mut();
        let Some(cached) = all.get_mut(usize::from(index)) else { return Ok(false) };
        let statement =
            plain_statement(std::mem::take(&mut cached.sql), cached.names.clone(), values);
        let answer = guarded(|| {
            driver::blocking(BLOCKING_LIMIT, || self.session.try_query_inline(&statement))
        });
        cached.sql = statement.sql;
        match &answer {
            Ok(Some(result)) if has_columns(result.rows(), &cached.expected) => {
                drop(all);
                let rows = result.rows().values();
                add_rows(env, &add, &into, &rows[..rows.len().min(limit as usize)], bigint)?;
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    /// Returns a user-defined function's result. With `failed`, the statement fails.
    #[napi]
    pub fn answer<'e>(&self, env: &'e Env, value: Plain, failed: bool) -> Step<'e> {
        let Some(waiting) = self.waiting.take() else {
            return Err(napi::Error::from_reason("no function was called"));
        };
        let failure = || Callbacks::failure("a user-defined function failed");
        waiting.relay.reply(if failed { Err(failure()) } else { Ok(value.0) });
        self.follow(env, waiting)
    }

    /// Calls `add` on `into` for up to `limit` pending rows, and returns the number of pending
    /// rows. `expected` lists the NUL-terminated column names that `add` was built for. If the
    /// columns differ, this returns their names instead.
    #[napi]
    pub fn rows(
        &self,
        env: &Env,
        expected: String,
        add: Unknown<'_>,
        into: Unknown<'_>,
        limit: u32,
        bigint: bool,
    ) -> Result<Either<f64, Vec<String>>> {
        let held = self.held.take();
        let rows = match &held {
            None => return Ok(Either::A(0.0)),
            Some(PendingRows::Result(result)) => result.rows(),
            Some(PendingRows::Batch(rows)) => rows,
        };
        if !rows.is_empty() && !has_columns(rows, &expected) {
            let columns = rows.columns().to_vec();
            self.held.set(held);
            return Ok(Either::B(columns));
        }
        let wanted = &rows.values()[..rows.len().min(limit as usize)];
        add_rows(env, &add, &into, wanted, bigint)?;
        Ok(Either::A(rows.len() as f64))
    }

    /// `{ value }`: a stream, or null if the statement has to be started instead.
    #[napi]
    pub fn stream<'e>(
        &self,
        env: &'e Env,
        sql: String,
        names: Option<Vec<String>>,
        values: Vec<Plain>,
    ) -> Result<Object<'e>> {
        let statement = plain_statement(sql, names, values);
        wait(env, async {
            Ok(self
                .session
                .query_stream(&statement)
                .await?
                .map_or(Success::Done, NativeStream::success))
        })
    }

    /// Holds the next rows of a stream; `{ value }` is null at its end.
    #[napi]
    pub fn advance<'e>(&self, env: &'e Env, stream: &NativeStream) -> Result<Object<'e>> {
        match block(stream.rows.next_batch()) {
            Ok(None) => given(env, Null),
            Ok(Some(rows)) => {
                self.held.set(Some(PendingRows::Batch(rows)));
                given(env, true)
            }
            Err(failure) => ended(env, failure),
        }
    }

    #[napi]
    pub fn describe<'e>(&self, env: &'e Env, sql: String) -> Result<Object<'e>> {
        wait(env, async { self.session.describe(sql).await.map(Success::Described) })
    }

    /// A cached description. Each list of names is one string, which is much cheaper to create than
    /// an array of objects: see `NativePrepared` in `ts/native.ts`.
    #[napi]
    pub fn prepare<'e>(&self, env: &'e Env, sql: String) -> Result<Object<'e>> {
        let info = match block(self.session.describe_cached(&sql)) {
            Ok(info) => info,
            Err(failure) => return ended(env, failure),
        };
        let (mut names, mut tables) = (String::new(), String::new());
        for column in &info.columns {
            names.extend([column.name.as_str(), "\0"]);
            tables.extend([column.table.as_deref().unwrap_or("$"), "\0"]);
        }
        given(env, (info.parameters.clone(), names, tables, info.read_only, info.tail.clone()))
    }

    #[napi]
    pub fn load_extension<'e>(
        &self,
        env: &'e Env,
        path: String,
        entry_point: Option<String>,
    ) -> Result<Object<'e>> {
        wait(env, async {
            self.session.load_extension(&path, entry_point.as_deref())?;
            Ok(Success::Done)
        })
    }

    /// Replaces all functions; see `CallbackRelay::new`.
    #[napi]
    pub fn define(
        &self,
        definitions: Vec<(String, String, i64)>,
        bigints: Vec<bool>,
    ) -> Result<()> {
        let (relay, callbacks) =
            CallbackRelay::new(definitions).map_err(|e| napi::Error::from_reason(e.to_string()))?;
        self.session.set_callbacks(callbacks);
        self.relay.replace(Some(Rc::new(relay)));
        self.bigints.replace(bigints);
        Ok(())
    }

    /// The same session with asynchronous calls, which cannot run user-defined functions.
    #[napi]
    pub fn asynchronous(&self) -> NativeSession {
        NativeSession::new(self.session.clone())
    }

    #[napi]
    pub fn changes(&self) -> f64 {
        self.session.changes() as f64
    }

    #[napi]
    pub fn in_transaction(&self) -> bool {
        self.session.in_transaction()
    }

    /// Discards the pending result and returns the number of rows that its statement changed.
    #[napi]
    pub fn take_changes(&self) -> f64 {
        match self.held.take() {
            Some(PendingRows::Result(result)) => result.rows_affected() as f64,
            _ => 0.0,
        }
    }

    #[napi]
    pub fn last_insert_rowid(&self) -> Integer {
        Integer(self.session.last_insert_rowid(), false)
    }

    /// Rolls back any open transaction.
    #[napi]
    pub fn close<'e>(&self, env: &'e Env) -> Result<Object<'e>> {
        self.waiting.take();
        self.relay.take();
        self.held.take();
        wait(env, async {
            self.session.close().await;
            Ok(Success::Done)
        })
    }
}

fn has_columns(rows: &Rows, expected: &str) -> bool {
    let rest = rows
        .columns()
        .iter()
        .try_fold(expected, |rest, name| rest.strip_prefix(name.as_str())?.strip_prefix('\0'));
    rest == Some("")
}
