//! The fuzzers' driver: runs seeded random cases for `QUORUMLITE_FUZZ_SECONDS` (default 2).
//! `QUORUMLITE_FUZZ_SEED` replays one case.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::{Duration, Instant};

/// How long one fuzzer runs in an ordinary test run.
const DEFAULT_DURATION: Duration = Duration::from_secs(2);

/// Random numbers from a seed (SplitMix64).
pub struct Random(u64);

impl Random {
    pub fn new(seed: u64) -> Random {
        Random(seed)
    }

    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number below `end`, or 0 if `end` is 0.
    pub fn below(&mut self, end: usize) -> usize {
        (self.next() % end.max(1) as u64) as usize
    }

    pub fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }

    pub fn pick<'a, T: ?Sized>(&mut self, from: &[&'a T]) -> &'a T {
        from[self.below(from.len())]
    }

    pub fn bytes(&mut self, len: usize) -> Vec<u8> {
        (0..len).map(|_| self.next() as u8).collect()
    }

    /// Randomly changes bits and bytes, and copies, deletes or truncates ranges.
    pub fn mutate(&mut self, bytes: &mut Vec<u8>) {
        for _ in 0..=self.below(4) {
            let len = bytes.len();
            if len == 0 {
                *bytes = self.bytes(8);
            }
            let at = self.below(bytes.len());
            let chunk = self.below(64).min(bytes.len() - at);
            match self.below(9) {
                0 => bytes[at] ^= 1 << self.below(8),
                1 => bytes[at] = self.next() as u8,
                2 => bytes[at] = [0, 0x7f, 0x80, 0xff][self.below(4)],
                3 => bytes[at..at + chunk].fill(0),
                4 => bytes.truncate(at),
                5 => drop(bytes.drain(at..at + chunk)),
                6 => {
                    let copied = bytes[at..at + chunk].to_vec();
                    let to = self.below(bytes.len());
                    bytes.splice(to..to, copied);
                }
                7 => {
                    let copied = bytes[at..at + chunk].to_vec();
                    let to = self.below(bytes.len() - chunk + 1);
                    bytes[to..to + chunk].copy_from_slice(&copied);
                }
                _ => {
                    let len = self.below(16);
                    let random = self.bytes(len);
                    bytes.splice(at..at, random);
                }
            }
        }
    }
}

fn number(variable: &str) -> Option<u64> {
    let value = std::env::var(variable).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{variable}={value:?} is not a number")))
}

/// The number of property test cases: `PROPTEST_CASES` if set (as under valgrind), else `usual`.
pub fn cases(usual: u32) -> u32 {
    number("PROPTEST_CASES").and_then(|n| u32::try_from(n).ok()).unwrap_or(usual)
}

/// Runs random cases until the time is up. Prints the seed of a case that panics.
pub fn run(name: &str, mut case: impl FnMut(&mut Random)) {
    let time = number("QUORUMLITE_FUZZ_SECONDS").map_or(DEFAULT_DURATION, Duration::from_secs);
    let only = number("QUORUMLITE_FUZZ_SEED");
    let mut seed = only.unwrap_or_else(|| getrandom::u64().unwrap());
    let started = Instant::now();
    let mut cases = 0_u64;
    while started.elapsed() < time {
        let result = catch_unwind(AssertUnwindSafe(|| case(&mut Random(seed))));
        if let Err(panic) = result {
            println!("{name}: repeat it with QUORUMLITE_FUZZ_SEED={seed}");
            resume_unwind(panic);
        }
        cases += 1;
        if only.is_some() {
            break;
        }
        seed = Random(seed).next();
    }
    println!("{name}: {cases} cases in {:?}", started.elapsed());
}
