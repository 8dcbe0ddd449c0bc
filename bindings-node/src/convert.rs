//! Converts values, parameters and statements from JavaScript. `ts/arguments.ts` has already
//! validated them, so errors here are terse.

use napi::bindgen_prelude::{
    Array, BigInt, Float64ArraySlice, FromNapiValue, TypeName, Uint8ArraySlice, ValidateNapiValue,
};
use napi::{Error, Result, Status, ValueType, check_status, sys, type_of};
use quorumlite::{Params, Statement, Value};

/// `Number.MAX_SAFE_INTEGER`: 2^53 - 1.
const MAX_SAFE_INTEGER: f64 = 9_007_199_254_740_991.0;

/// One parameter.
pub struct Parameter(Value);

/// A string. A short one is read in one pass, without asking for its length first.
pub(crate) struct Text(pub(crate) String);

impl FromNapiValue for Text {
    unsafe fn from_napi_value(env: sys::napi_env, v: sys::napi_value) -> Result<Self> {
        const ROOM: usize = 512;
        let mut bytes = [0u8; ROOM];
        let mut length = 0;
        // SAFETY: both are those that this function was called with, and `bytes` has that room.
        check_status!(unsafe {
            sys::napi_get_value_string_utf8(env, v, bytes.as_mut_ptr().cast(), ROOM, &mut length)
        })?;
        // A text that was cut leaves no room for another character and the final NUL.
        if length + char::MAX_LEN_UTF8 >= ROOM {
            // SAFETY: see above.
            return unsafe { String::from_napi_value(env, v) }.map(Text);
        }
        let text = str::from_utf8(&bytes[..length]).map_err(|_| unexpected("encoding"))?;
        Ok(Text(text.to_owned()))
    }
}

fn unexpected(what: &str) -> Error {
    Error::new(Status::InvalidArg, format!("unexpected {what}"))
}

/// A safe integer binds as INTEGER, any other number as REAL. -0 is a REAL, to keep its sign.
fn number(n: f64) -> Value {
    let integral = n.fract() == 0.0 && n.abs() <= MAX_SAFE_INTEGER;
    if integral && !(n == 0.0 && n.is_sign_negative()) {
        Value::Integer(n as i64)
    } else {
        Value::Real(n)
    }
}

impl FromNapiValue for Parameter {
    unsafe fn from_napi_value(env: sys::napi_env, v: sys::napi_value) -> Result<Self> {
        // SAFETY, here and below: `env` and `v` are those that this function was called with, and
        // each conversion checks the type of `v` itself.
        Ok(Parameter(match type_of!(env, v)? {
            ValueType::Null => Value::Null,
            ValueType::Boolean => {
                // SAFETY: see above.
                Value::Integer(i64::from(unsafe { bool::from_napi_value(env, v)? }))
            }
            // SAFETY: see above.
            ValueType::Number => number(unsafe { f64::from_napi_value(env, v)? }),
            ValueType::BigInt => {
                // SAFETY: see above.
                let (n, lossless) = unsafe { BigInt::from_napi_value(env, v)? }.get_i64();
                if !lossless {
                    return Err(unexpected("BigInt beyond 64 bits"));
                }
                Value::Integer(n)
            }
            // SAFETY: see above.
            ValueType::String => Value::Text(unsafe { Text::from_napi_value(env, v)? }.0),
            ValueType::Object => {
                // SAFETY: see above. The bytes are copied before JavaScript can run again.
                if let Ok(bytes) = unsafe { Uint8ArraySlice::from_napi_value(env, v) } {
                    Value::Blob(bytes.as_ref().to_vec())
                } else {
                    // One double in an array of its own is what `real()` becomes.
                    // SAFETY: see above.
                    let real = unsafe { Float64ArraySlice::from_napi_value(env, v)? };
                    let [real] = real.as_ref() else { return Err(unexpected("array")) };
                    Value::Real(*real)
                }
            }
            other => return Err(unexpected(&other.to_string())),
        }))
    }
}

/// Binds `values` to `names`, or else by position.
pub(crate) fn params(
    names: Option<Vec<String>>,
    values: impl ExactSizeIterator<Item = Result<Parameter>>,
) -> Result<Params> {
    let mut read = Vec::with_capacity(values.len());
    for value in values {
        read.push(value?.0);
    }
    Ok(match names {
        None => Params::Positional(read),
        Some(names) => Params::Named(names.into_iter().zip(read).collect()),
    })
}

fn element<T: FromNapiValue>(array: &Array<'_>, i: u32) -> Result<T> {
    array.get(i)?.ok_or_else(|| unexpected("end of an array"))
}

/// A `NativeSql` of `ts/native-types.ts`.
pub struct Sql(pub(crate) Statement);

impl FromNapiValue for Sql {
    unsafe fn from_napi_value(env: sys::napi_env, v: sys::napi_value) -> Result<Self> {
        // SAFETY: both are those that this function was called with; the conversion checks.
        let parts = unsafe { Array::from_napi_value(env, v)? };
        let Text(sql) = element(&parts, 0)?;
        let names = element(&parts, 1)?;
        let values: Array<'_> = element(&parts, 2)?;
        let params = params(names, (0..values.len()).map(|i| element(&values, i)))?;
        Ok(Sql(Statement::new(sql, params)))
    }
}

/// Consecutive rows of `executeMany` that have the same shape: see `ts/native-types.ts`.
pub struct ParameterRun(Vec<Params>);

impl FromNapiValue for ParameterRun {
    unsafe fn from_napi_value(env: sys::napi_env, v: sys::napi_value) -> Result<Self> {
        // SAFETY: both are those that this function was called with; the conversion checks.
        let parts = unsafe { Array::from_napi_value(env, v)? };
        let count: u32 = element(&parts, 0)?;
        let names: Option<Vec<String>> = element(&parts, 1)?;
        let values: Array<'_> = element(&parts, 2)?;
        let width = values.len().checked_div(count).ok_or_else(|| unexpected("empty run"))?;
        let mut rows = Vec::with_capacity(count as usize);
        for row in 0..count {
            let own = (0..width).map(|column| element(&values, row * width + column));
            rows.push(params(names.clone(), own)?);
        }
        Ok(ParameterRun(rows))
    }
}

impl TypeName for Sql {
    fn type_name() -> &'static str {
        "Array"
    }

    fn value_type() -> ValueType {
        ValueType::Object
    }
}

impl ValidateNapiValue for Sql {}

pub(crate) fn statements(batch: Vec<Sql>) -> Vec<Statement> {
    batch.into_iter().map(|statement| statement.0).collect()
}

pub(crate) fn parameter_rows(runs: Vec<ParameterRun>) -> Vec<Params> {
    runs.into_iter().flat_map(|run| run.0).collect()
}
