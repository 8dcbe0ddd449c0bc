//! In the place of the crate of this name, of which openraft uses one type: to count how many entries go
//! into a message.
//!
//! The original makes tables for all its sixteen precisions when the first histogram is made: 26 MB, half of
//! the memory of an idle node, and a good part of the time in which it opens. This one needs none. It is
//! built into the packages for other languages, and into everything in this repository; a Rust program that
//! depends on `quorumlite` gets the original, unless its own `Cargo.toml` patches it alike.
//!
//! It can go when the original (0.2.4 at the time of writing) makes each table at its first use: with a `OnceLock` for each
//! width in `LogScale::get` a program with one histogram has 2 MB in place of 28, and the crate's own tests pass.

use std::fmt;
use std::marker::PhantomData;

/// Counts values by their number of binary digits.
#[derive(Clone, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    /// At `n`: of the values with `n` binary digits.
    counts: [u64; 65],
    _slot: PhantomData<T>,
}

impl<T> fmt::Debug for Histogram<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.percentile_stats().fmt(f)
    }
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Histogram { counts: [0; 65], _slot: PhantomData }
    }
}

impl<T> Histogram<T> {
    /// An empty one.
    pub fn new() -> Self {
        Self::default()
    }

    /// Counts `value`.
    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Counts `value` so many times.
    pub fn record_n(&mut self, value: u64, count: u64) {
        self.counts[(u64::BITS - value.leading_zeros()) as usize] += count;
    }

    /// How many values were counted.
    pub fn total(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// A value that this part of all values (0 to 1) does not exceed, less than twice the smallest such
    /// one; 0 where there are none.
    pub fn percentile(&self, part: f64) -> u64 {
        let wanted = (part * self.total() as f64).ceil() as u64;
        let mut seen = 0;
        let digits = self.counts.iter().position(|count| {
            seen += count;
            seen >= wanted
        });
        digits.map_or(0, |digits| u64::MAX.checked_shr(u64::BITS - digits as u32).unwrap_or(0))
    }

    /// The usual percentiles.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats {
            samples: self.total(),
            p0_1: self.percentile(0.001),
            p1: self.percentile(0.01),
            p5: self.percentile(0.05),
            p10: self.percentile(0.1),
            p50: self.percentile(0.5),
            p90: self.percentile(0.9),
            p99: self.percentile(0.99),
            p99_9: self.percentile(0.999),
        }
    }
}

/// Percentiles of a [`Histogram`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PercentileStats { samples, p50, p90, p99, .. } = self;
        write!(f, "{samples} values, p50 {p50}, p90 {p90}, p99 {p99}")
    }
}

/// Histograms one below the other: a line for each.
#[derive(Debug, Clone, Default)]
pub struct AsciiChart(Vec<(String, PercentileStats)>);

impl AsciiChart {
    /// One without lines.
    pub fn new() -> AsciiChart {
        AsciiChart::default()
    }

    /// Adds a line.
    #[allow(clippy::should_implement_trait)]
    pub fn add<T>(mut self, name: impl Into<String>, histogram: Histogram<T>) -> AsciiChart {
        self.0.push((name.into(), histogram.percentile_stats()));
        self
    }
}

impl fmt::Display for AsciiChart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(name, stats)| writeln!(f, "{name}: {stats}"))
    }
}

/// Where the original keeps its tables.
#[derive(Debug)]
pub struct LogScale;

impl LogScale {
    /// The precision that [`Histogram::new`] has.
    pub const DEFAULT_WIDTH: usize = 3;

    /// Makes nothing: there are no tables.
    pub fn get(_width: usize) -> &'static LogScale {
        &LogScale
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_is_less_than_twice_too_large() {
        let mut histogram = Histogram::<()>::new();
        assert_eq!(histogram.percentile(0.5), 0);
        for value in 0..1000 {
            histogram.record(value);
        }
        histogram.record_n(u64::MAX, 10);
        assert_eq!(histogram.total(), 1010);
        for part in [0.001, 0.1, 0.5, 0.9] {
            let (exact, found) = ((part * 1010.0) as u64, histogram.percentile(part));
            assert!((exact..=2 * exact + 1).contains(&found), "{part}: {found}");
        }
        assert_eq!(histogram.percentile(1.0), u64::MAX);
    }
}
