//! SQL's mathematical functions (<https://www.sqlite.org/lang_mathfunc.html>).
//!
//! The bundled SQLite is compiled without them. As there, a non-numeric argument or a domain error
//! gives NULL.

use std::f64::consts::PI;

use rusqlite::functions::Context;
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Result};

use super::calls::DETERMINISTIC;

// SQLite calls the C library. So do Rust's methods, except for these three, whose last bits would
// then differ from those in an index that SQLite has built.
// SAFETY: these are the declarations of C99, and the functions accept any argument.
unsafe extern "C" {
    safe fn acosh(x: f64) -> f64;
    safe fn asinh(x: f64) -> f64;
    safe fn atanh(x: f64) -> f64;
}

struct Unary(&'static str, fn(f64) -> f64);

static UNARY: &[Unary] = &[
    Unary("acos", f64::acos),
    Unary("acosh", |x| acosh(x)),
    Unary("asin", f64::asin),
    Unary("asinh", |x| asinh(x)),
    Unary("atan", f64::atan),
    Unary("atanh", |x| atanh(x)),
    Unary("cos", f64::cos),
    Unary("cosh", f64::cosh),
    Unary("degrees", |x| x * (180.0 / PI)),
    Unary("exp", f64::exp),
    Unary("radians", |x| x * (PI / 180.0)),
    Unary("sin", f64::sin),
    Unary("sinh", f64::sinh),
    Unary("sqrt", f64::sqrt),
    Unary("tan", f64::tan),
    Unary("tanh", f64::tanh),
];

/// These return NULL unless the argument is positive.
static LOGARITHMS: &[Unary] = &[
    Unary("ln", f64::ln),
    Unary("log", f64::log10),
    Unary("log10", f64::log10),
    Unary("log2", f64::log2),
];

/// These return an integer argument unchanged.
static ROUNDING: &[Unary] = &[
    Unary("ceil", f64::ceil),
    Unary("ceiling", f64::ceil),
    Unary("floor", f64::floor),
    Unary("trunc", f64::trunc),
];

struct Binary(&'static str, fn(f64, f64) -> f64);

static BINARY: &[Binary] = &[
    Binary("atan2", f64::atan2),
    Binary("log", log_to_base),
    Binary("mod", |x, y| x % y),
    Binary("pow", f64::powf),
    Binary("power", f64::powf),
];

/// NaN, which SQLite turns into NULL, unless both numbers are positive and the base is not 1.
fn log_to_base(base: f64, x: f64) -> f64 {
    let divisor = f64::ln(base);
    if base > 0.0 && divisor != 0.0 && x > 0.0 { f64::ln(x) / divisor } else { f64::NAN }
}

pub(super) fn install(sqlite: &Connection) -> Result<()> {
    for Unary(name, function) in UNARY {
        define(sqlite, name, 1, move |call| Some(function(number(call, 0)?).into()))?;
    }
    for Unary(name, function) in LOGARITHMS {
        define(sqlite, name, 1, move |call| {
            let x = number(call, 0).filter(|x| *x > 0.0)?;
            Some(function(x).into())
        })?;
    }
    for Unary(name, function) in ROUNDING {
        define(sqlite, name, 1, move |call| match numeric(call, 0)? {
            ValueRef::Integer(integer) => Some(integer.into()),
            real => Some(function(real.as_f64().ok()?).into()),
        })?;
    }
    for Binary(name, function) in BINARY {
        define(sqlite, name, 2, move |call| {
            Some(function(number(call, 0)?, number(call, 1)?).into())
        })?;
    }
    define(sqlite, "pi", 0, |_| Some(PI.into()))
}

/// `None` from `function` becomes NULL.
fn define(
    sqlite: &Connection,
    name: &str,
    arguments: i32,
    function: impl Fn(&Context<'_>) -> Option<Value> + Send + 'static,
) -> Result<()> {
    sqlite.create_scalar_function(name, arguments, DETERMINISTIC, move |call| Ok(function(call)))
}

/// Argument `i`, if it is a number after numeric affinity
/// (<https://www.sqlite.org/datatype3.html>).
fn numeric(call: &Context<'_>, i: usize) -> Option<ValueRef<'static>> {
    match call.get_raw(i) {
        ValueRef::Integer(i) => Some(ValueRef::Integer(i)),
        ValueRef::Real(x) => Some(ValueRef::Real(x)),
        ValueRef::Text(text) => {
            let text =
                str::from_utf8(text).ok()?.trim_matches([' ', '\t', '\n', '\x0b', '\x0c', '\r']);
            // Rust also accepts words such as "inf".
            if !text.bytes().any(|byte| byte.is_ascii_digit()) {
                return None;
            }
            let real = text.parse().ok()?;
            Some(text.parse().map_or(ValueRef::Real(real), ValueRef::Integer))
        }
        _ => None,
    }
}

fn number(call: &Context<'_>, i: usize) -> Option<f64> {
    match numeric(call, i)? {
        ValueRef::Integer(i) => Some(i as f64),
        real => real.as_f64().ok(),
    }
}
