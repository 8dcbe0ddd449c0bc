//! SQL's mathematical functions (<https://www.sqlite.org/lang_mathfunc.html>), plus `cot()` and
//! `bitxor()`.
//!
//! SQLite's versions call the C library, whose last digits vary by platform. The `libm` crate uses
//! only IEEE 754 arithmetic. As in SQLite, a non-numeric argument or a domain error gives NULL.

use std::f64::consts::PI;

use rusqlite::Connection;
use rusqlite::functions::Context;
use rusqlite::types::{Type, Value, ValueRef};

use super::calls::{DETERMINISTIC, define};
use crate::runtime::error;

struct Unary(&'static str, fn(f64) -> f64);

static UNARY: &[Unary] = &[
    Unary("acos", libm::acos),
    Unary("acosh", libm::acosh),
    Unary("asin", libm::asin),
    Unary("asinh", libm::asinh),
    Unary("atan", libm::atan),
    Unary("atanh", libm::atanh),
    Unary("cos", libm::cos),
    Unary("cosh", libm::cosh),
    Unary("cot", |x| 1.0 / libm::tan(x)),
    Unary("degrees", |x| x * (180.0 / PI)),
    Unary("exp", libm::exp),
    Unary("radians", |x| x * (PI / 180.0)),
    Unary("sin", libm::sin),
    Unary("sinh", libm::sinh),
    Unary("sqrt", libm::sqrt),
    Unary("tan", libm::tan),
    Unary("tanh", libm::tanh),
];

/// These return NULL unless the argument is positive.
static LOGARITHMS: &[Unary] = &[
    Unary("ln", libm::log),
    Unary("log", libm::log10),
    Unary("log10", libm::log10),
    Unary("log2", libm::log2),
];

/// These return an integer argument unchanged.
static ROUNDING: &[Unary] = &[
    Unary("ceil", libm::ceil),
    Unary("ceiling", libm::ceil),
    Unary("floor", libm::floor),
    Unary("trunc", libm::trunc),
];

struct Binary(&'static str, fn(f64, f64) -> f64);

static BINARY: &[Binary] = &[
    Binary("atan2", libm::atan2),
    Binary("log", log_to_base),
    Binary("mod", libm::fmod),
    Binary("pow", libm::pow),
    Binary("power", libm::pow),
];

/// NaN, which SQLite turns into NULL, unless both numbers are positive and the base is not 1.
fn log_to_base(base: f64, x: f64) -> f64 {
    let divisor = libm::log(base);
    if base > 0.0 && divisor != 0.0 && x > 0.0 { libm::log(x) / divisor } else { f64::NAN }
}

pub(crate) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    for Unary(name, f) in UNARY {
        define_numeric(conn, name, 1, move |call| Some(f(number(call, 0)?).into()))?;
    }
    for Unary(name, f) in LOGARITHMS {
        define_numeric(conn, name, 1, move |call| {
            Some(f(number(call, 0).filter(|x| *x > 0.0)?).into())
        })?;
    }
    for Unary(name, f) in ROUNDING {
        define_numeric(conn, name, 1, move |call| {
            let x = number(call, 0)?;
            Some(call.get_raw(0).as_i64().map_or_else(|_| f(x).into(), Value::Integer))
        })?;
    }
    for Binary(name, f) in BINARY {
        define_numeric(conn, name, 2, move |call| {
            Some(f(number(call, 0)?, number(call, 1)?).into())
        })?;
    }
    define(conn, "bitxor", 2, |call| {
        Ok(call.integer(0).zip(call.integer(1)).map(|(a, b)| a ^ b).into())
    })?;
    define(conn, "pi", 0, |_| Ok(PI.into()))
}

fn define_numeric(
    conn: &Connection,
    name: &str,
    arguments: i32,
    function: impl Fn(&mut Context<'_>) -> Option<Value> + Send + 'static,
) -> quorumlite_base::error::Result<()> {
    conn.create_scalar_function(name, arguments, DETERMINISTIC, move |call| Ok(function(call)))
        .map_err(error::internal)
}

/// Applies numeric affinity to argument `i`, and returns its value if it is then a number.
fn number(call: &mut Context<'_>, i: usize) -> Option<f64> {
    match matches!(call[i].numeric_type(), Type::Integer | Type::Real).then(|| call.get_raw(i))? {
        ValueRef::Integer(i) => Some(i as f64),
        real => real.as_f64().ok(),
    }
}
