//! Checks the crate against real SQLite. `QUORUMLITE_CHANGES_SEEDS=first..end` chooses other seeds
//! for the generated tests.

mod constraints;
mod copy;
mod damage;
mod events;
mod generated;
mod records;
mod source;

/// Runs `test` with each seed, by default the first `count`.
fn with_seeds(count: u64, test: impl Fn(&mut fastrand::Rng)) {
    let seeds = std::env::var("QUORUMLITE_CHANGES_SEEDS").map_or(0..count, |range| {
        let (first, end) = range.split_once("..").expect("a range such as 0..1000");
        first.parse().unwrap()..end.parse().unwrap()
    });
    for seed in seeds {
        let run = std::panic::AssertUnwindSafe(|| test(&mut fastrand::Rng::with_seed(seed)));
        assert!(std::panic::catch_unwind(run).is_ok(), "seed {seed} failed");
    }
}

fn pick<T: Clone>(rng: &mut fastrand::Rng, items: &[T]) -> T {
    items[rng.usize(..items.len())].clone()
}
