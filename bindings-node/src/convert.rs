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
            ValueType::String => Value::Text(unsafe { String::from_napi_value(env, v)? }),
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

/// The parameters of one statement: an array, or the only one by itself, which is faster to read.
pub struct NativeParameters(Vec<Parameter>);

impl FromNapiValue for NativeParameters {
    unsafe fn from_napi_value(env: sys::napi_env, v: sys::napi_value) -> Result<Self> {
        let mut is_array = false;
        // SAFETY: both are those that this function was called with; the conversions check.
        unsafe {
            check_status!(sys::napi_is_array(env, v, &mut is_array))?;
            Ok(NativeParameters(if is_array {
                Vec::from_napi_value(env, v)?
            } else {
                vec![Parameter::from_napi_value(env, v)?]
            }))
        }
    }
}

/// A statement as `ts/arguments.ts` returns it: `[sql, names or null, values]`.
pub struct Sql(pub(crate) Statement);

impl FromNapiValue for Sql {
    unsafe fn from_napi_value(env: sys::napi_env, v: sys::napi_value) -> Result<Self> {
        // SAFETY: both are those that this function was called with; the conversion checks.
        let parts = unsafe { Array::from_napi_value(env, v)? };
        let missing = || unexpected("shape of a statement");
        let sql: String = parts.get(0)?.ok_or_else(missing)?;
        let names: Option<Vec<String>> = parts.get(1)?.ok_or_else(missing)?;
        let values: Vec<Parameter> = parts.get(2)?.ok_or_else(missing)?;
        Ok(Sql(statement(sql, names, NativeParameters(values))))
    }
}

pub(crate) fn statement(
    sql: String,
    names: Option<Vec<String>>,
    values: NativeParameters,
) -> Statement {
    let values = values.0.into_iter().map(|value| value.0);
    let params = match names {
        None => Params::Positional(values.collect()),
        Some(names) => Params::Named(names.into_iter().zip(values).collect()),
    };
    Statement::new(sql, params)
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

pub(crate) fn parameter_rows(rows: Vec<Sql>) -> Vec<Params> {
    rows.into_iter().map(|statement| statement.0.params).collect()
}
