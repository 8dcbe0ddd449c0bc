//! The aggregates `var_pop()`, `var_samp()`, `stddev_pop()` and `stddev_samp()`.
//!
//! One pass, in the order of the rows, by Welford's method (Knuth, The Art of Computer Programming, volume 2,
//! section 4.2.2): its digits are the same everywhere, and large numbers that lie close together keep theirs.

use rusqlite::functions::{Aggregate, Context};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Result};

use super::calls::{FLAGS, argument};
use crate::runtime::error;

/// What is asked of the numbers.
#[derive(Clone, Copy)]
struct Variance {
    /// They are a sample of more.
    of_sample: bool,
    root: bool,
}

#[derive(Default)]
struct Observed {
    count: f64,
    mean: f64,
    /// The sum of the squares of what lies between each number and the mean.
    squares: f64,
}

pub(super) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    for (name, of_sample, root) in [
        ("var_pop", false, false),
        ("var_samp", true, false),
        ("stddev_pop", false, true),
        ("stddev_samp", true, true),
    ] {
        conn.create_aggregate_function(name, 1, FLAGS, Variance { of_sample, root })
            .map_err(error::internal)?;
    }
    Ok(())
}

impl Aggregate<Observed, Option<f64>> for Variance {
    fn init(&self, _: &mut Context<'_>) -> Result<Observed> {
        Ok(Observed::default())
    }

    /// NULL does not count, and what is no number is 0, as in `avg()`.
    fn step(&self, context: &mut Context<'_>, seen: &mut Observed) -> Result<()> {
        let x = match argument(context, 0) {
            ValueRef::Null => return Ok(()),
            ValueRef::Integer(i) => i as f64,
            ValueRef::Real(x) => x,
            ValueRef::Text(text) => {
                std::str::from_utf8(text).ok().and_then(|t| t.trim().parse().ok()).unwrap_or(0.0)
            }
            ValueRef::Blob(_) => 0.0,
        };
        seen.count += 1.0;
        let from_mean = x - seen.mean;
        seen.mean += from_mean / seen.count;
        seen.squares += from_mean * (x - seen.mean);
        Ok(())
    }

    /// NULL where there are too few.
    fn finalize(&self, _: &mut Context<'_>, seen: Option<Observed>) -> Result<Option<f64>> {
        let seen = seen.unwrap_or_default();
        let count = if self.of_sample { seen.count - 1.0 } else { seen.count };
        let variance = (count > 0.0).then(|| seen.squares / count);
        Ok(if self.root { variance.map(f64::sqrt) } else { variance })
    }
}
