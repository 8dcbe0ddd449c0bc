//! The aggregate and window functions `median()`, `percentile()`, `percentile_cont()` and
//! `percentile_disc()` (<https://www.sqlite.org/percentile.html>).
//!
//! SQLite has them only with a compile option, which a crate cannot set for its dependents.

use rusqlite::functions::{Aggregate, Context, WindowAggregate};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Result, ffi};

use super::calls::{DETERMINISTIC, failure, invalid_argument};
use crate::memory;

const NAMES: &[&str] = &["median", "percentile", "percentile_cont", "percentile_disc"];

/// How far the fractions of a group's rows may differ.
const TOLERANCE: f64 = 0.001;

pub(super) fn install(sqlite: &Connection) -> Result<()> {
    for &name in NAMES {
        let arguments = if name == "median" { 1 } else { 2 };
        sqlite.create_window_function(name, arguments, DETERMINISTIC, Percentile { name })?;
    }
    Ok(())
}

struct Percentile {
    name: &'static str,
}

impl Percentile {
    /// The requested position, from 0 to 1.
    fn fraction(&self, context: &Context<'_>) -> Result<f64> {
        let scale = match self.name {
            "median" => return Ok(0.5),
            "percentile" => 100.0,
            _ => 1.0,
        };
        let given = match context.get_raw(1) {
            ValueRef::Integer(i) => Some(i as f64),
            ValueRef::Real(x) => Some(x),
            other => other.as_str().ok().and_then(|text| text.trim_ascii().parse().ok()),
        };
        let fraction = given.map(|x| x / scale).filter(|x| (0.0..=1.0).contains(x));
        fraction.ok_or_else(|| self.bad_fraction(&format!("between 0.0 and {scale:.1}")))
    }

    fn bad_fraction(&self, expected: &str) -> rusqlite::Error {
        invalid_argument(format!("the fraction argument to {}() is not {expected}", self.name))
    }

    /// The row's value; `None` for NULL.
    fn input(&self, context: &Context<'_>) -> Result<Option<f64>> {
        match context.get_raw(0) {
            ValueRef::Null => Ok(None),
            ValueRef::Integer(i) => Ok(Some(i as f64)),
            ValueRef::Real(x) if x.is_finite() => Ok(Some(x)),
            ValueRef::Real(_) => Err(invalid_argument(format!("Inf input to {}()", self.name))),
            _ => Err(invalid_argument(format!("input to {}() is not numeric", self.name))),
        }
    }
}

/// The values of a group or window frame, which count towards the statement's memory limit.
struct Sample {
    fraction: f64,
    values: Vec<f64>,
    /// Once a window has sorted the values, they stay sorted.
    is_sorted: bool,
}

impl Sample {
    fn sort(&mut self) {
        if !std::mem::replace(&mut self.is_sorted, true) {
            self.values.sort_unstable_by(f64::total_cmp);
        }
    }

    /// The sorted position of `x`.
    fn position(&mut self, x: f64) -> usize {
        self.sort();
        self.values.partition_point(|value| value.total_cmp(&x).is_lt())
    }

    fn insert(&mut self, x: f64) -> Result<()> {
        if self.values.len() == self.values.capacity() {
            let more = self.values.len().clamp(16, 1 << 20);
            if !memory::take((more * size_of::<f64>()) as i64) {
                return Err(failure(ffi::SQLITE_NOMEM));
            }
            self.values.reserve_exact(more);
        }
        let at = if self.is_sorted { self.position(x) } else { self.values.len() };
        self.values.insert(at, x);
        Ok(())
    }
}

impl Drop for Sample {
    fn drop(&mut self) {
        memory::take(-((self.values.capacity() * size_of::<f64>()) as i64));
    }
}

impl Aggregate<Sample, Option<f64>> for Percentile {
    fn init(&self, context: &mut Context<'_>) -> Result<Sample> {
        let fraction = self.fraction(context)?;
        Ok(Sample { fraction, values: Vec::new(), is_sorted: false })
    }

    fn step(&self, context: &mut Context<'_>, sample: &mut Sample) -> Result<()> {
        if (self.fraction(context)? - sample.fraction).abs() > TOLERANCE {
            return Err(self.bad_fraction("the same for all input rows"));
        }
        self.input(context)?.map_or(Ok(()), |x| sample.insert(x))
    }

    fn finalize(&self, _: &mut Context<'_>, mut sample: Option<Sample>) -> Result<Option<f64>> {
        self.value(sample.as_mut())
    }
}

impl WindowAggregate<Sample, Option<f64>> for Percentile {
    fn value(&self, sample: Option<&mut Sample>) -> Result<Option<f64>> {
        let Some(sample) = sample.filter(|sample| !sample.values.is_empty()) else {
            return Ok(None);
        };
        sample.sort();
        let rank = sample.fraction * (sample.values.len() - 1) as f64;
        let lower = sample.values[rank as usize];
        let weight = rank.fract();
        if weight == 0.0 || self.name == "percentile_disc" {
            return Ok(Some(lower));
        }
        Ok(Some((1.0 - weight) * lower + weight * sample.values[rank as usize + 1]))
    }

    fn inverse(&self, context: &mut Context<'_>, sample: &mut Sample) -> Result<()> {
        let Some(x) = self.input(context)? else { return Ok(()) };
        let at = sample.position(x);
        if sample.values.get(at) == Some(&x) {
            sample.values.remove(at);
        }
        Ok(())
    }
}
