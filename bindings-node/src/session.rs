//! [`NativeSession`]: the core's sessions for JavaScript.

use std::time::Duration;

use napi::bindgen_prelude::Object;
use napi_derive::napi;
use quorumlite::{Session, StatementInfo};
use quorumlite_ffi::SqlHandle;

use crate::operation::{Call, Cancel};
use crate::outcome::Lazy;
use crate::statements::NativeStatements;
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
    #[napi]
    pub fn statements(&self) -> NativeStatements {
        NativeStatements::new(SqlHandle::Session(self.session.clone()), self.bigint)
    }

    #[napi]
    pub fn describe(&self, sql: String, cancel: Cancel<'_>) -> Call<ts::StatementInfo> {
        let session = self.session.clone();
        Call::abandoned(cancel, async move { session.describe(sql).await.map(described) })
    }

    #[napi]
    pub fn close(&self) -> Call {
        let session = self.session.clone();
        // It closes a SQLite connection, which may have to roll back.
        Call::finishing(async move { session.close().await }).spawned()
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
