//! [`NativeSession`]: the core's sessions for JavaScript.

use std::time::Duration;

use napi::bindgen_prelude::Object;
use napi_derive::napi;
use quorumlite::{Session, StatementInfo};

use crate::convert::{Sql, statements};
use crate::operation::{Call, Cancel};
use crate::outcome::Lazy;
use crate::stream::NativeStream;
use crate::transaction::NativeTransactionResult;
use crate::ts;
use crate::value::Integer;

/// The native side of a session. When garbage collected, it rolls back.
#[napi]
pub struct NativeSession {
    pub(crate) session: Session,
    bigint: bool,
}

impl NativeSession {
    /// `busy_timeout` is in seconds.
    pub(crate) fn new(session: Session, busy_timeout: Option<f64>, bigint: bool) -> Self {
        if let Some(seconds) = busy_timeout {
            session.set_busy_timeout(Duration::from_millis((seconds * 1e3).round() as u64));
        }
        NativeSession { session, bigint }
    }
}

#[napi]
impl NativeSession {
    /// See `Session.execute` in `ts/session.ts`; likewise for the methods below. Cancelling a
    /// statement abandons its transaction.
    ///
    /// Resolves to `[result, stream]`. If it `streams`, that has the other rows of a large result.
    #[napi]
    pub fn execute(
        &self,
        sql: Sql,
        inline: bool,
        streams: bool,
        cancel: Cancel<'_>,
    ) -> Call<(NativeTransactionResult, Option<NativeStream>)> {
        let bigint = self.bigint;
        let reply = move |(result, rest): (_, Option<_>)| {
            (
                NativeTransactionResult { result, bigint },
                rest.map(|stream| NativeStream::new(stream, bigint)),
            )
        };
        let read = || Some(reply((self.session.try_query_inline(&sql.0).ok()??, None)));
        if inline && let Some(ended) = Call::try_now(read) {
            return ended;
        }
        let session = self.session.clone();
        Call::abandoned(cancel, async move {
            let params = sql.0.params;
            let sql = sql.0.sql;
            if streams {
                session.execute_streaming(sql, params).await.map(reply)
            } else {
                Ok(reply((session.execute(sql, params).await?, None)))
            }
        })
    }

    /// Resolves to a stream that computes rows on demand, or to null if the query needs session
    /// state.
    #[napi]
    pub fn query_stream(&self, sql: Sql, cancel: Cancel<'_>) -> Call<Option<NativeStream>> {
        let session = self.session.clone();
        let bigint = self.bigint;
        Call::abandoned(cancel, async move {
            Ok(session.query_stream(&sql.0).await?.map(|stream| NativeStream::new(stream, bigint)))
        })
    }

    #[napi]
    pub fn execute_batch(
        &self,
        batch: Vec<Sql>,
        cancel: Cancel<'_>,
    ) -> Call<Vec<NativeTransactionResult>> {
        let session = self.session.clone();
        let bigint = self.bigint;
        Call::abandoned(cancel, async move {
            let results = session.execute_batch(statements(batch)).await?;
            Ok(NativeTransactionResult::all(results, bigint))
        })
    }

    #[napi]
    pub fn describe(&self, sql: String, cancel: Cancel<'_>) -> Call<ts::StatementInfo> {
        let session = self.session.clone();
        Call::abandoned(cancel, async move { session.describe(sql).await.map(described) })
    }

    #[napi]
    pub fn close(&self) -> Call {
        let session = self.session.clone();
        Call::finishing(async move { session.close().await })
    }

    #[napi]
    pub fn would_lock(&self, sql: String) -> bool {
        self.session.would_lock(&sql)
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

/// A `StatementInfo` of `ts/types.ts`.
fn described(info: StatementInfo) -> Lazy {
    Lazy::new(move |env| {
        let mut columns = env.create_array(0)?;
        for column in info.columns {
            let mut c = Object::new(env)?;
            c.set("name", column.name)?;
            c.set("declaredType", column.declared_type)?;
            c.set("origin", column.origin)?;
            c.set("table", column.table)?;
            c.set("database", column.database)?;
            columns.insert(c)?;
        }
        let mut o = Object::new(env)?;
        o.set("parameters", info.parameters)?;
        o.set("columns", columns)?;
        o.set("readOnly", info.read_only)?;
        o.set("tail", info.tail)?;
        Ok(o)
    })
}
