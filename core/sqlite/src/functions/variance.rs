//! The aggregates `var_pop()`, `var_samp()`, `stddev_pop()` and `stddev_samp()`.
//!
//! They use Welford's one-pass method (Knuth, The Art of Computer Programming, volume 2, section
//! 4.2.2), which is numerically stable and gives the same bits on every platform.

use rusqlite::functions::{Aggregate, Context};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Result};

use super::calls::{DETERMINISTIC, argument};
use crate::error;

/// The statistic to compute.
#[derive(Clone, Copy)]
struct Variance {
    /// Divide by n - 1 rather than n.
    is_sample: bool,
    root: bool,
}

#[derive(Default)]
struct Observed {
    count: f64,
    mean: f64,
    /// The sum of squared deviations from the mean.
    squares: f64,
}

pub(super) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    for (name, is_sample, root) in [
        ("var_pop", false, false),
        ("var_samp", true, false),
        ("stddev_pop", false, true),
        ("stddev_samp", true, true),
    ] {
        conn.create_aggregate_function(name, 1, DETERMINISTIC, Variance { is_sample, root })
            .map_err(error::convert)?;
    }
    Ok(())
}

impl Aggregate<Observed, Option<f64>> for Variance {
    fn init(&self, _: &mut Context<'_>) -> Result<Observed> {
        Ok(Observed::default())
    }

    /// Skips NULL and treats non-numeric values as 0, like `avg()`.
    fn step(&self, context: &mut Context<'_>, state: &mut Observed) -> Result<()> {
        let x = match argument(context, 0) {
            ValueRef::Null => return Ok(()),
            ValueRef::Integer(i) => i as f64,
            ValueRef::Real(x) => x,
            ValueRef::Text(text) => {
                std::str::from_utf8(text).ok().and_then(|t| t.trim().parse().ok()).unwrap_or(0.0)
            }
            ValueRef::Blob(_) => 0.0,
        };
        state.count += 1.0;
        let from_mean = x - state.mean;
        state.mean += from_mean / state.count;
        state.squares += from_mean * (x - state.mean);
        Ok(())
    }

    /// Returns NULL if there are too few values.
    fn finalize(&self, _: &mut Context<'_>, state: Option<Observed>) -> Result<Option<f64>> {
        let state = state.unwrap_or_default();
        let count = if self.is_sample { state.count - 1.0 } else { state.count };
        let variance = (count > 0.0).then(|| state.squares / count);
        Ok(if self.root { variance.map(f64::sqrt) } else { variance })
    }
}
