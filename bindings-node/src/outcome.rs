//! The results of calls, as `ts/outcome.ts` unpacks them: the value, `{ failedWith }`, or undefined
//! after a cancellation. Native promises never reject, because a napi rejection cannot carry our
//! error codes.

use napi::bindgen_prelude::{Object, ToNapiValue};
use napi::{Env, JsValue, Result, sys};
use quorumlite::{Error, ErrorCode};

use crate::array::FlatArray;

type Build = dyn FnOnce(&Env) -> Result<sys::napi_value> + Send;

/// A value that is built once it has reached the event loop's thread.
pub struct Lazy(Box<Build>);

impl Lazy {
    pub(crate) fn new(
        build: impl for<'e> FnOnce(&'e Env) -> Result<Object<'e>> + Send + 'static,
    ) -> Lazy {
        Lazy(Box::new(move |env| Ok(build(env)?.raw())))
    }

    pub(crate) fn value(value: impl ToNapiValue + Send + 'static) -> Lazy {
        Lazy(Box::new(move |env| Ok(value.into_unknown(env)?.raw())))
    }

    /// A plain object, whose properties `fill` sets.
    pub(crate) fn object(
        fill: impl FnOnce(&mut Object<'_>) -> Result<()> + Send + 'static,
    ) -> Lazy {
        Lazy::new(move |env| {
            let mut object = Object::new(env)?;
            fill(&mut object).map(|()| object)
        })
    }

    /// An array, whose elements `fill` appends.
    pub(crate) fn array(
        fill: impl FnOnce(&mut FlatArray<'_>) -> Result<()> + Send + 'static,
    ) -> Lazy {
        Lazy(Box::new(move |env| {
            let mut array = FlatArray::new(env);
            fill(&mut array)?;
            array.finish()
        }))
    }

    pub(crate) fn build(self, env: &Env) -> Result<sys::napi_value> {
        self.0(env)
    }
}

impl ToNapiValue for Lazy {
    unsafe fn to_napi_value(env: sys::napi_env, lazy: Lazy) -> Result<sys::napi_value> {
        lazy.build(&Env::from_raw(env))
    }
}

pub(crate) fn outcome<T: ToNapiValue + Send + 'static>(result: quorumlite::Result<T>) -> Lazy {
    result.map_or_else(|error| failed(failure(error)), Lazy::value)
}

fn failed(failure: Lazy) -> Lazy {
    Lazy::object(|o| o.set("failedWith", failure))
}

/// A `Failure` of `ts/errors.ts`.
pub(crate) fn failure(error: Error) -> Lazy {
    Lazy::object(move |o| {
        o.set("kind", error.kind().as_str())?;
        o.set("code", error.code().as_str())?;
        o.set("message", error.message())?;
        o.set("retryable", error.retryable())?;
        o.set("maybeApplied", error.maybe_applied())?;
        o.set("leader", error.leader())?;
        o.set("sqliteCode", error.sqlite_code())
    })
}

/// The outcome of a call in which the core has panicked. That must not take the process down.
pub(crate) fn panicked() -> Lazy {
    let message = "this call failed with an internal error (a panic); whether a write was applied \
                   is unknown. Please report it, with the output on standard error";
    let failure = Lazy::object(move |o| {
        o.set("kind", "Internal")?;
        o.set("code", ErrorCode::InternalPanic.as_str())?;
        o.set("message", message)?;
        o.set("retryable", false)?;
        o.set("maybeApplied", true)?;
        o.set("leader", None::<String>)?;
        o.set("sqliteCode", None::<i32>)
    });
    failed(failure)
}
