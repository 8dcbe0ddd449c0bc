//! [`Outcome`]: the result of a call, converted for JavaScript. Native promises never reject,
//! because a napi rejection cannot carry our error codes. They resolve to `{ value }`, `{ failure
//! }` or `{}` (cancelled), which `ts/outcome.ts` unpacks.

use napi::bindgen_prelude::{BigInt, BufferSlice, JsObjectValue, Null, Object, ToNapiValue};
use napi::{Env, Result, sys};
use quorumlite::{
    BackupSummary, CheckReport, ContentHash, Error, ExecuteResult, Member, Node, QueuedWrite,
    Recovery, RowStream, Rows, ScriptSummary, StatementInfo, TransactionResult, Value,
};

use crate::generated;
use crate::lock::{NativeLock, set_holder};
use crate::node::NativeNode;
use crate::queue::NativeQueuedWrite;
use crate::rows::rows;
use crate::stream::NativeStream;
use crate::transaction::NativeTransactionResult;

/// JavaScript's safe integers.
const SAFE: std::ops::RangeInclusive<i64> = -9_007_199_254_740_991..=9_007_199_254_740_991;

/// A call's result before conversion to JavaScript.
pub(crate) enum Success {
    Done,
    Opened(Node),
    Executed(ExecuteResult),
    Batch(Vec<ExecuteResult>),
    Rows(Rows),
    Stream(RowStream),
    Statement(TransactionResult),
    Streaming((TransactionResult, Option<RowStream>)),
    Queued(QueuedWrite),
    Statements(Vec<TransactionResult>),
    Bool(bool),
    Locked(quorumlite::Lock),
    Holder(Option<quorumlite::LockHolder>),
    Step(quorumlite::MigrationStep),
    Number(u64),
    Described(StatementInfo),
    Script(ScriptSummary),
    Backup(BackupSummary),
    BackupStep(quorumlite::BackupStep),
    Next(Option<Rows>),
    Members(Vec<Member>),
    Text(String),
    Hash(ContentHash),
    Checked(CheckReport),
    Recovered(Recovery),
}

/// Why a call failed.
pub(crate) enum Failure {
    /// The core returned an error.
    Core(Error),
    /// The core panicked: a bug, which must not take the process down.
    Panic,
}

impl From<Error> for Failure {
    fn from(e: Error) -> Self {
        Failure::Core(e)
    }
}

/// How a call ended.
pub(crate) enum Completion {
    Success(Box<Success>),
    Failure(Failure),
    /// The caller stopped waiting.
    Cancelled,
}

/// A [`Completion`] and the integer conversion to use for it.
pub(crate) struct Outcome {
    pub(crate) completion: Completion,
    /// Every INTEGER becomes a BigInt, also one that a number could hold.
    pub(crate) bigint: bool,
}

/// Converts a value to JavaScript. The flag selects BigInt for all integers.
pub(crate) struct JsSqlValue<'a>(pub(crate) &'a Value, pub(crate) bool);

impl ToNapiValue for JsSqlValue<'_> {
    unsafe fn to_napi_value(env: sys::napi_env, v: Self) -> Result<sys::napi_value> {
        // SAFETY: `env` is the one that this function was called with, in all of these.
        unsafe {
            match v.0 {
                Value::Null => Null::to_napi_value(env, Null),
                Value::Integer(i) => integer(env, *i, v.1),
                Value::Real(f) => f64::to_napi_value(env, *f),
                Value::Text(s) => <&str>::to_napi_value(env, s),
                Value::Blob(b) => {
                    let env = Env::from_raw(env);
                    let bytes = BufferSlice::copy_from(&env, b)?;
                    <&BufferSlice>::to_napi_value(env.raw(), &bytes)
                }
            }
        }
    }
}

/// # Safety
/// `env` must be the current environment.
unsafe fn integer(env: sys::napi_env, i: i64, bigint: bool) -> Result<sys::napi_value> {
    // SAFETY: the caller's promise.
    unsafe {
        if bigint || !SAFE.contains(&i) {
            BigInt::to_napi_value(env, BigInt::from(i))
        } else {
            f64::to_napi_value(env, i as f64)
        }
    }
}

/// Converts an integer to JavaScript. The flag selects BigInt.
pub struct Integer(pub(crate) i64, pub(crate) bool);

impl ToNapiValue for Integer {
    unsafe fn to_napi_value(env: sys::napi_env, v: Self) -> Result<sys::napi_value> {
        // SAFETY: `env` is the one that this function was called with.
        unsafe { integer(env, v.0, v.1) }
    }
}

fn executed<'e>(env: &'e Env, r: ExecuteResult, bigint: bool) -> Result<Object<'e>> {
    let mut o = Object::new(env)?;
    o.set("rowsAffected", r.rows_affected as f64)?;
    o.set("lastInsertRowid", Integer(r.last_insert_rowid, bigint))?;
    o.set("index", r.index as f64)?;
    o.set("rows", rows(env, r.rows, bigint)?)?;
    Ok(o)
}

fn set_or_null(o: &mut Object<'_>, name: &str, v: Option<impl ToNapiValue>) -> Result<()> {
    match v {
        Some(v) => o.set_named_property(name, v),
        None => o.set_named_property(name, Null),
    }
}

/// The fields of `StatementInfo` in `ts/types.ts`.
fn described<'e>(env: &'e Env, info: &StatementInfo) -> Result<Object<'e>> {
    let mut parameters = env.create_array(0)?;
    for name in &info.parameters {
        match name {
            Some(name) => parameters.insert(name.as_str())?,
            None => parameters.insert(Null)?,
        }
    }
    let mut columns = env.create_array(0)?;
    for column in &info.columns {
        let mut c = Object::new(env)?;
        c.set("name", column.name.as_str())?;
        set_or_null(&mut c, "declaredType", column.declared_type.as_deref())?;
        set_or_null(&mut c, "origin", column.origin.as_deref())?;
        set_or_null(&mut c, "table", column.table.as_deref())?;
        set_or_null(&mut c, "database", column.database.as_deref())?;
        columns.insert(c)?;
    }
    let mut o = Object::new(env)?;
    o.set("parameters", parameters)?;
    o.set("columns", columns)?;
    o.set("readOnly", info.read_only)?;
    o.set("tail", info.tail.as_str())?;
    Ok(o)
}

fn failure<'e>(env: &'e Env, f: &Failure) -> Result<Object<'e>> {
    let (kind, code, message) = match f {
        Failure::Core(e) => (e.kind().as_str(), e.code(), e.message().to_owned()),
        Failure::Panic => (
            "Internal",
            "INTERNAL_PANIC",
            "an internal error (a panic) ended this call; whether a write was applied is unknown. \
             Please report it with the lines on standard error"
                .to_owned(),
        ),
    };
    let core = match f {
        Failure::Core(e) => Some(e),
        _ => None,
    };
    let mut o = Object::new(env)?;
    o.set("kind", kind)?;
    o.set("code", code)?;
    o.set("message", message)?;
    o.set("retryable", core.is_some_and(Error::retryable))?;
    set_or_null(&mut o, "leader", core.and_then(Error::leader))?;
    set_or_null(&mut o, "sqliteCode", core.and_then(Error::sqlite_code))?;
    Ok(o)
}

/// `{ value }`, for an immediate result.
pub(crate) fn given<'e>(env: &'e Env, value: impl ToNapiValue) -> Result<Object<'e>> {
    let mut o = Object::new(env)?;
    o.set("value", value)?;
    Ok(o)
}

fn success<'e>(env: &'e Env, s: Success, bigint: bool) -> Result<Object<'e>> {
    let mut o = Object::new(env)?;
    let value = "value";
    match s {
        Success::Done => o.set(value, Null)?,
        Success::Opened(node) => o.set(value, NativeNode::new(*env, node, bigint)?)?,
        Success::Executed(r) => o.set(value, executed(env, r, bigint)?)?,
        Success::Batch(results) => {
            let mut array = env.create_array(0)?;
            for r in results {
                array.insert(executed(env, r, bigint)?)?;
            }
            o.set(value, array)?
        }
        Success::Rows(r) => o.set(value, rows(env, r, bigint)?)?,
        Success::Stream(rows) => o.set(value, NativeStream::new(rows, bigint))?,
        Success::Queued(write) => o.set(value, NativeQueuedWrite::new(write, bigint))?,
        Success::Statement(r) => o.set(value, NativeTransactionResult::new(r, bigint))?,
        Success::Streaming((first, rest)) => {
            let rest = rest.map(|rows| NativeStream::new(rows, bigint));
            o.set(value, (NativeTransactionResult::new(first, bigint), rest))?
        }
        Success::Statements(results) => {
            let mut array = env.create_array(0)?;
            for r in results {
                array.insert(NativeTransactionResult::new(r, bigint))?;
            }
            o.set(value, array)?
        }
        Success::Bool(flag) => o.set(value, flag)?,
        Success::Locked(lock) => o.set(value, NativeLock { lock })?,
        Success::Holder(holder) => set_holder(env, &mut o, holder)?,
        Success::Step(step) => o.set(value, crate::migration::step(env, step, bigint)?)?,
        Success::Number(number) => o.set(value, number as f64)?,
        Success::Described(info) => o.set(value, described(env, &info)?)?,
        Success::Backup(summary) => {
            let mut s = Object::new(env)?;
            s.set("index", summary.index as f64)?;
            s.set("bytes", summary.bytes as f64)?;
            o.set(value, s)?
        }
        Success::BackupStep(step) => o.set(value, crate::backup::step(env, step)?)?,
        Success::Script(summary) => {
            let mut s = Object::new(env)?;
            s.set("statements", summary.statements as f64)?;
            s.set("rowsAffected", summary.rows_affected as f64)?;
            s.set("index", summary.index as f64)?;
            s.set("commands", summary.commands as f64)?;
            o.set(value, s)?
        }
        Success::Next(None) => o.set(value, Null)?,
        Success::Next(Some(r)) => o.set(value, rows(env, r, bigint)?)?,
        Success::Members(m) => {
            o.set(value, Vec::from_iter(m.into_iter().map(generated::Member::from)))?
        }
        Success::Text(text) => o.set(value, text)?,
        Success::Hash(hash) => o.set(value, generated::ContentHash::from(hash))?,
        Success::Checked(report) => o.set(value, generated::CheckReport::from(report))?,
        Success::Recovered(recovery) => o.set(value, generated::Recovery::from(recovery))?,
    };
    Ok(o)
}

impl Outcome {
    /// The object that `ts/outcome.ts` expects.
    pub(crate) fn into_object(self, env: &Env) -> Result<Object<'_>> {
        match self.completion {
            Completion::Success(s) => success(env, *s, self.bigint),
            Completion::Failure(f) => {
                let mut o = Object::new(env)?;
                o.set("failure", failure(env, &f)?)?;
                Ok(o)
            }
            Completion::Cancelled => Object::new(env),
        }
    }
}

impl ToNapiValue for Outcome {
    unsafe fn to_napi_value(env: sys::napi_env, outcome: Self) -> Result<sys::napi_value> {
        let env = Env::from_raw(env);
        let object = outcome.into_object(&env)?;
        // SAFETY: the object was made in this environment.
        unsafe { Object::to_napi_value(env.raw(), object) }
    }
}
