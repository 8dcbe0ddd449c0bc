//! Replaces the `base2histogram` crate, which openraft uses to count entries per message.
//!
//! The original builds tables for all sixteen precisions on first use. They take 26 MB, half of an
//! idle node's memory, and slow down opening. This version needs none. This repository and the
//! language packages use it; a Rust program that depends on `quorumlite` gets the original unless
//! it applies the same patch.
//!
//! Remove it when the original (currently 0.2.4) builds tables lazily. A `OnceLock` per width in
//! `LogScale::get` reduces a program with one histogram from 28 MB to 2, and passes the crate's
//! tests.

#![forbid(unsafe_code)]

use std::fmt;
use std::marker::PhantomData;

/// Counts values by bit length.
#[derive(Clone, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    /// Element `n` counts the values with `n` bits.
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
    /// Creates an empty histogram.
    pub fn new() -> Self {
        Self::default()
    }

    /// Counts `value`.
    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Counts `value` several times.
    pub fn record_n(&mut self, value: u64, count: u64) {
        self.counts[(u64::BITS - value.leading_zeros()) as usize] += count;
    }

    /// How many values were counted.
    pub fn total(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// An upper bound for the given quantile (0 to 1), less than twice the exact value. Returns 0
    /// if the histogram is empty.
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

/// A text chart with one line per histogram.
#[derive(Debug, Clone, Default)]
pub struct AsciiChart(Vec<(String, PercentileStats)>);

impl AsciiChart {
    /// Creates an empty chart.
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

/// A stub for the original's lookup tables.
#[derive(Debug)]
pub struct LogScale;

impl LogScale {
    /// The precision that [`Histogram::new`] has.
    pub const DEFAULT_WIDTH: usize = 3;

    /// Allocates nothing, since there are no tables.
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
