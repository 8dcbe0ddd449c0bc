//! Converts SQL values to JavaScript.

use napi::bindgen_prelude::{BigInt, BufferSlice, Null, ToNapiValue};
use napi::{Env, Result, sys};
use quorumlite::Value;

/// JavaScript's safe integers.
const SAFE: std::ops::RangeInclusive<i64> = -9_007_199_254_740_991..=9_007_199_254_740_991;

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

/// Converts a row to an array.
pub(crate) fn values(row: &[Value], bigint: bool) -> Vec<JsSqlValue<'_>> {
    row.iter().map(|value| JsSqlValue(value, bigint)).collect()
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
