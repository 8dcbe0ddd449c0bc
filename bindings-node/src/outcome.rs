//! [`Outcome`]: the result of a call, converted for JavaScript. Native promises never reject,
//! because a napi rejection cannot carry our error codes. They resolve to `{ value }`, `{ failure
//! }` or `{}` (cancelled), which `ts/outcome.ts` unpacks.

use napi::bindgen_prelude::{JsObjectValue, Null, Object, ToNapiValue};
use napi::{Env, Result, sys};
use quorumlite::{
    BackupSummary, CheckReport, ContentHash, Error, ExecuteResult, Member, Recovery, Rows,
    ScriptSummary, StatementInfo,
};

use crate::generated;
use crate::rows::rows;
use crate::value::Integer;

/// Builds `{ value }` on the event loop's thread. The flag selects BigInt for all integers.
type Convert = Box<dyn for<'e> FnOnce(&'e Env, bool) -> Result<Object<'e>> + Send>;

/// A call's result before conversion to JavaScript.
pub(crate) enum Success {
    Done,
    Custom(Convert),
    Executed(ExecuteResult),
    Batch(Vec<ExecuteResult>),
    Rows(Rows),
    Bool(bool),
    Number(u64),
    Described(StatementInfo),
    Script(ScriptSummary),
    Backup(BackupSummary),
    Next(Option<Rows>),
    Members(Vec<Member>),
    Text(String),
    Hash(ContentHash),
    Checked(CheckReport),
    Recovered(Recovery),
}

impl Success {
    /// A result that its own module converts, such as an instance of a native class.
    pub(crate) fn custom(
        convert: impl for<'e> FnOnce(&'e Env, bool) -> Result<Object<'e>> + Send + 'static,
    ) -> Success {
        Success::Custom(Box::new(convert))
    }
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

pub(crate) fn failure<'e>(env: &'e Env, f: &Failure) -> Result<Object<'e>> {
    let (kind, code, message) = match f {
        Failure::Core(e) => (e.kind().as_str(), e.code(), e.message().to_owned()),
        Failure::Panic => (
            "Internal",
            "INTERNAL_PANIC",
            "this call failed with an internal error (a panic); whether a write was applied is \
             unknown. Please report it, with the output on standard error"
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

/// `{ value }`: the outcome of a successful call.
pub(crate) fn given<'e>(env: &'e Env, value: impl ToNapiValue) -> Result<Object<'e>> {
    let mut o = Object::new(env)?;
    o.set("value", value)?;
    Ok(o)
}

fn success<'e>(env: &'e Env, s: Success, bigint: bool) -> Result<Object<'e>> {
    match s {
        Success::Done => given(env, Null),
        Success::Custom(convert) => convert(env, bigint),
        Success::Executed(r) => given(env, executed(env, r, bigint)?),
        Success::Batch(results) => {
            let mut array = env.create_array(0)?;
            for r in results {
                array.insert(executed(env, r, bigint)?)?;
            }
            given(env, array)
        }
        Success::Rows(r) => given(env, rows(env, r, bigint)?),
        Success::Bool(flag) => given(env, flag),
        Success::Number(number) => given(env, number as f64),
        Success::Described(info) => given(env, described(env, &info)?),
        Success::Backup(summary) => {
            let mut s = Object::new(env)?;
            s.set("index", summary.index as f64)?;
            s.set("bytes", summary.bytes as f64)?;
            if !summary.warnings.is_empty() {
                s.set("warnings", summary.warnings)?;
            }
            given(env, s)
        }
        Success::Script(summary) => {
            let mut s = Object::new(env)?;
            s.set("statements", summary.statements as f64)?;
            s.set("rowsAffected", summary.rows_affected as f64)?;
            s.set("index", summary.index as f64)?;
            s.set("commands", summary.commands as f64)?;
            given(env, s)
        }
        Success::Next(None) => given(env, Null),
        Success::Next(Some(r)) => given(env, rows(env, r, bigint)?),
        Success::Members(m) => {
            given(env, Vec::from_iter(m.into_iter().map(generated::Member::from)))
        }
        Success::Text(text) => given(env, text),
        Success::Hash(hash) => given(env, generated::ContentHash::from(hash)),
        Success::Checked(report) => given(env, generated::CheckReport::from(report)),
        Success::Recovered(recovery) => given(env, generated::Recovery::from(recovery)),
    }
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
