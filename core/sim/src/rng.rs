//! Random choices derived from the run's seed.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::kernel::with_random;

/// One of `0..end`.
pub fn below(end: usize) -> usize {
    with_random(|random| random.usize(..end))
}

/// One of `range`.
pub fn within(range: RangeInclusive<usize>) -> usize {
    with_random(|random| random.usize(range))
}

/// True with probability 1/`times`.
pub fn one_in(times: usize) -> bool {
    below(times) == 0
}

/// One of `choices`.
pub fn pick<T: Clone>(choices: &[T]) -> T {
    choices[below(choices.len())].clone()
}

/// A random permutation of `0..end`.
pub fn order(end: usize) -> Vec<usize> {
    let mut all: Vec<_> = (0..end).collect();
    with_random(|random| random.shuffle(&mut all));
    all
}

/// `len` random bytes.
pub fn bytes(len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    with_random(|random| random.fill(&mut bytes));
    bytes
}

/// A time of up to `longest`.
pub fn up_to(longest: Duration) -> Duration {
    Duration::from_nanos(with_random(|random| random.u64(..=longest.as_nanos() as u64)))
}

/// A random duration in `range` milliseconds.
pub fn millis(range: RangeInclusive<u64>) -> Duration {
    Duration::from_millis(*range.start())
        + up_to(Duration::from_millis(range.end() - range.start()))
}
