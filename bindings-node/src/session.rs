//! [`NativeSession`]: the core's sessions for JavaScript.

use std::sync::Arc;

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;
use quorumlite::ConnectionSetting::{DqsDdl, DqsDml, ForeignKeys};
use quorumlite::{Node, RowStream, Session, TransactionResult, driver};
use tokio::sync::OnceCell;

use crate::config::seconds;
use crate::convert::{Parameters, statement};
use crate::operation::{Blocked, Cancel, OnCancel, block, guarded, outcome, start};
use crate::outcome::{Success, given};
use crate::stream::NativeStream;
use crate::transaction::NativeTransactionResult;
use crate::value::Integer;

/// The options of `session`, described in `ts/types.ts`.
#[napi(object, object_to_js = false)]
pub struct SessionOptions {
    pub consistency: Option<String>,
    pub timeout: Option<f64>,
    pub idle_timeout: Option<f64>,
    pub total_timeout: Option<f64>,
    pub after: Option<f64>,
    pub lossy_text: Option<bool>,
    pub transaction_mode: Option<String>,
    pub busy_timeout: Option<f64>,
    pub foreign_keys: Option<bool>,
    pub double_quoted_strings: Option<bool>,
}

impl TryFrom<SessionOptions> for quorumlite::SessionOptions {
    type Error = quorumlite::Error;

    fn try_from(o: SessionOptions) -> quorumlite::Result<Self> {
        let default = quorumlite::SessionOptions::default();
        Ok(quorumlite::SessionOptions {
            consistency: o.consistency.map(|level| level.parse()).transpose()?,
            timeout: seconds("timeout", o.timeout)?,
            idle_timeout: seconds("idleTimeout", o.idle_timeout)?.unwrap_or(default.idle_timeout),
            total_timeout: seconds("totalTimeout", o.total_timeout)?
                .unwrap_or(default.total_timeout),
            after: o.after.map_or(default.after, |index| index as u64),
            lossy_text: o.lossy_text.unwrap_or(default.lossy_text),
            transaction_mode: o
                .transaction_mode
                .map_or(Ok(default.transaction_mode), |mode| mode.parse())?,
            settings: default
                .settings
                .with(ForeignKeys, o.foreign_keys)
                .with(DqsDml, o.double_quoted_strings)
                .with(DqsDdl, o.double_quoted_strings),
        })
    }
}

/// A PRAGMA that runs before the first statement that needs it. In a client it is a call to the
/// owner, for which the event loop must not wait.
struct DeferredPragma {
    sql: String,
    done: OnceCell<()>,
}

impl DeferredPragma {
    async fn run(&self, session: &Session) -> quorumlite::Result<()> {
        let run = || async move { session.execute(self.sql.clone(), ()).await.map(drop) };
        self.done.get_or_try_init(run).await.copied()
    }
}

/// The native side of a session. When garbage collected, it rolls back.
#[napi]
pub struct NativeSession {
    session: Session,
    bigint: bool,
    busy_timeout: Option<Arc<DeferredPragma>>,
}

impl NativeSession {
    /// Opens a session without waiting. With `bigint`, all integers are returned as BigInts.
    pub(crate) fn open(node: &Node, options: SessionOptions, bigint: bool) -> Blocked<Self> {
        let timeout = seconds("busyTimeout", options.busy_timeout)?;
        let session = node.session(options.try_into()?)?;
        let mut busy_timeout = None;
        if let Some(timeout) = timeout {
            let ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
            let sql = format!("PRAGMA busy_timeout = {ms}");
            if node.is_owner() {
                // The PRAGMA only stores a number.
                block(session.execute(sql, ()))?;
            } else {
                busy_timeout = Some(Arc::new(DeferredPragma { sql, done: OnceCell::new() }));
            }
        }
        Ok(NativeSession { session, bigint, busy_timeout })
    }

    /// Wraps a session that is already configured.
    pub(crate) fn new(session: Session) -> Self {
        NativeSession { session, bigint: false, busy_timeout: None }
    }

    /// Starts a statement. Cancelling it abandons its transaction.
    fn run<'e, F>(&self, env: &'e Env, cancel: Cancel<'_>, work: F) -> Result<Object<'e>>
    where
        F: Future<Output = quorumlite::Result<Success>> + Send + 'static,
    {
        start(env, self.bigint, cancel, OnCancel::Abandon, work)
    }
}

#[napi]
impl NativeSession {
    /// See `Session.execute` in `ts/session.ts`; likewise for the methods below.
    ///
    /// With `streaming`, a large result is `[result, stream]` instead of an error.
    #[napi]
    pub fn execute<'e>(
        &self,
        env: &'e Env,
        sql: String,
        params: Parameters,
        inline: bool,
        streaming: bool,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let (session, statement) = (self.session.clone(), statement(sql, params));
        if inline && let Ok(Some(result)) = guarded(|| session.try_query_inline(&statement)) {
            return outcome(env, self.bigint, Ok(NativeTransactionResult::success(result)));
        }
        let busy_timeout = self.busy_timeout.clone();
        self.run(env, cancel, async move {
            let (sql, params) = (statement.sql, statement.params);
            if let Some(pragma) = busy_timeout
                && !driver::first_keyword(&sql).eq_ignore_ascii_case("SELECT")
            {
                pragma.run(&session).await?;
            }
            match streaming {
                true => session.execute_streaming(sql, params).await.map(streaming_success),
                false => session.execute(sql, params).await.map(NativeTransactionResult::success),
            }
        })
    }

    /// Returns a stream that computes rows on demand, or null if the query needs session state.
    #[napi]
    pub fn query_stream<'e>(
        &self,
        env: &'e Env,
        sql: String,
        params: Parameters,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let (session, statement) = (self.session.clone(), statement(sql, params));
        self.run(env, cancel, async move {
            Ok(session.query_stream(&statement).await?.map_or(Success::Done, NativeStream::success))
        })
    }

    /// `sqls` and `params` have the same length.
    #[napi]
    pub fn execute_batch<'e>(
        &self,
        env: &'e Env,
        sqls: Vec<String>,
        params: Vec<Parameters>,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let session = self.session.clone();
        let statements: Vec<_> =
            sqls.into_iter().zip(params).map(|(s, p)| statement(s, p)).collect();
        let busy_timeout = self.busy_timeout.clone();
        self.run(env, cancel, async move {
            if let Some(pragma) = busy_timeout {
                pragma.run(&session).await?;
            }
            session.execute_batch(statements).await.map(NativeTransactionResult::batch_success)
        })
    }

    #[napi]
    pub fn describe<'e>(
        &self,
        env: &'e Env,
        sql: String,
        cancel: Cancel<'_>,
    ) -> Result<Object<'e>> {
        let session = self.session.clone();
        self.run(env, cancel, async move { session.describe(sql).await.map(Success::Described) })
    }

    #[napi]
    pub fn close<'e>(&self, env: &'e Env) -> Result<Object<'e>> {
        let session = self.session.clone();
        start(env, self.bigint, None, OnCancel::Detach, async move {
            session.close().await;
            Ok(Success::Done)
        })
    }

    #[napi(getter)]
    pub fn in_transaction(&self) -> bool {
        self.session.in_transaction()
    }

    #[napi(getter)]
    pub fn has_temporary(&self) -> bool {
        self.session.has_temporary()
    }

    #[napi]
    pub fn last_insert_rowid(&self) -> Integer {
        Integer(self.session.last_insert_rowid(), self.bigint)
    }

    #[napi]
    pub fn changes(&self) -> f64 {
        self.session.changes() as f64
    }

    #[napi]
    pub fn total_changes(&self) -> f64 {
        self.session.total_changes() as f64
    }

    #[napi(getter)]
    pub fn index(&self) -> f64 {
        self.session.index() as f64
    }
}

fn streaming_success((first, rest): (TransactionResult, Option<RowStream>)) -> Success {
    let Some(rest) = rest else { return NativeTransactionResult::success(first) };
    Success::custom(move |env, bigint| {
        let rest = NativeStream::new(rest, bigint);
        given(env, (NativeTransactionResult::new(first, bigint), rest))
    })
}
