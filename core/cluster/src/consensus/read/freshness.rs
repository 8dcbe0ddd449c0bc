//! [`Freshness`]: how old the data of this node is.
//!
//! Data is as fresh as the last moment at which everything that was committed, as this node knew it,
//! was applied here. To have been in touch with a leader is not enough: a node that applies what
//! was committed hours ago hears its leader all the time.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use openraft::{Instant as _, ServerState};
use quorumlite_base::env;
use quorumlite_base::env::asleep;
use quorumlite_base::sync::{Mutex, MutexGuard};

use crate::consensus::types;
use crate::consensus::types::{LogId, Metrics};

/// Moments closer to each other than this are kept as one...
const RESOLUTION: Duration = Duration::from_millis(10);
/// ...and those closer than twice that, once there are so many, and so on. The data is then called
/// older than it is, never younger.
const MAX_SAMPLES: usize = 1024;

/// The moments at which this node knew how far the cluster had come.
pub struct Freshness(Mutex<State>);

impl Default for Freshness {
    fn default() -> Freshness {
        Freshness(Mutex::new(State { asleep: asleep(), ..State::default() }))
    }
}

#[derive(Default)]
struct State {
    /// The last moment at which everything that was committed is applied here.
    fresh: Option<Instant>,
    /// Moments whose committed index is not known to be applied; both rise.
    samples: VecDeque<(u64, Instant)>,
    /// How often [`RESOLUTION`] was doubled.
    doubled: u32,
    /// As leader: when a quorum followed it last.
    quorum: Option<Quorum>,
    /// How long the machine had slept then, and when it was found to have slept longer.
    asleep: Duration,
    awake: Option<Instant>,
}

/// Two looks at the clocks differ by less where the machine did not sleep in between.
const SUSPEND_THRESHOLD: Duration = Duration::from_millis(100);
/// What is heard so soon after that may have lain in this machine all the time.
const RESUME_GRACE: Duration = Duration::from_secs(1);

impl State {
    /// Forgets what was known before the machine slept: no clock here has counted that time.
    fn wake(&mut self, asleep: Duration) {
        if asleep > self.asleep + SUSPEND_THRESHOLD {
            let awake = Some(env::now());
            *self = State { asleep, awake, ..State::default() };
        }
    }
}

#[derive(Clone, Copy)]
enum Quorum {
    At(Instant),
    /// It is the only voter.
    Always,
}

impl Freshness {
    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock();
        state.wake(asleep());
        state
    }

    /// At `at` nothing beyond `committed` was committed in the cluster.
    pub(crate) fn record(&self, committed: u64, at: Instant) {
        let mut state = self.state();
        let is_alone = matches!(state.quorum, Some(Quorum::Always));
        if !is_alone && state.awake.is_some_and(|awake| at < awake + RESUME_GRACE) {
            return;
        }
        let State { fresh, samples, doubled, .. } = &mut *state;
        if fresh.is_some_and(|fresh| at <= fresh) {
            return;
        }
        if let Some((last, moment)) = samples.back_mut() {
            if at <= *moment {
                return;
            }
            if committed <= *last {
                // Still no more than that: it is enough to have applied `last`.
                *moment = at;
                return;
            }
        }
        if let [.., (_, before), last] = samples.make_contiguous()
            && last.1.duration_since(*before) < RESOLUTION * (1 << *doubled)
        {
            *last = (committed, at);
            return;
        }
        samples.push_back((committed, at));
        if samples.len() == 1 {
            *doubled = 0;
        }
        // Doubled so often it is more than a day.
        if samples.len() > MAX_SAMPLES && *doubled < 24 {
            *doubled += 1;
            let mut keep = false;
            samples.retain(|_| {
                keep = !keep;
                keep
            });
        }
    }

    /// The last moment at which everything that was committed then is part of `applied`. None: not
    /// since this node was opened.
    pub fn at(&self, applied: u64) -> Option<Instant> {
        let mut state = self.state();
        while let Some((committed, at)) = state.samples.front().copied()
            && committed <= applied
        {
            state.fresh = Some(at);
            state.samples.pop_front();
        }
        state.fresh
    }

    /// Takes over what the leader's metrics say: a quorum followed it at a moment, and what was
    /// committed then it knows. Not before it has committed an entry of its own term: until then
    /// more may be committed than it knows.
    pub(crate) fn lead(&self, metrics: &Metrics) {
        let now = env::now();
        let quorum = match &metrics.last_quorum_acked {
            _ if metrics.state != ServerState::Leader => None,
            _ if metrics.membership_config.voter_ids().eq([metrics.id.clone()]) => {
                Some(Quorum::Always)
            }
            acked => acked.and_then(|at| now.checked_sub(at.elapsed())).map(Quorum::At),
        };
        {
            let mut state = self.state();
            let awake = state.awake;
            let counts = |quorum: &Quorum| match quorum {
                Quorum::At(at) => awake.is_none_or(|awake| *at >= awake),
                Quorum::Always => true,
            };
            state.quorum = quorum.filter(counts);
        }
        if let (Some(quorum), Some(committed)) = (quorum, &metrics.local_committed)
            && types::term_of(committed) == metrics.current_term
        {
            let at = match quorum {
                Quorum::At(at) => at,
                Quorum::Always => now,
            };
            self.record(committed.index, at);
        }
    }

    /// As leader: how long ago a quorum followed it, for those who hear from it.
    pub(crate) fn quorum_age(&self) -> Duration {
        match self.state().quorum {
            Some(Quorum::Always) => Duration::ZERO,
            Some(Quorum::At(at)) => env::since(at),
            None => Duration::MAX,
        }
    }

    /// Takes over what a leader of `term` said that it had committed. `followed`: when a quorum had last
    /// followed it before it said so: a leader that was replaced does not know what is committed since.
    pub fn follow(&self, term: u64, leader_commit: Option<&LogId>, followed: Instant) {
        if let Some(committed) = leader_commit
            && types::term_of(committed) == term
        {
            self.record(committed.index, followed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_as_fresh_as_the_last_moment_that_is_wholly_applied() {
        let freshness = Freshness::default();
        let start = Instant::now();
        let after = |ms| start + Duration::from_millis(ms);
        assert_eq!(freshness.at(100), None);
        freshness.record(10, after(0));
        freshness.record(20, after(100));
        freshness.record(30, after(200));
        assert_eq!(freshness.at(9), None);
        assert_eq!(freshness.at(19), Some(after(0)));
        // It hears its leader for hours, and applies nothing.
        for i in 3..100_000 {
            freshness.record(10 * i, after(100 * i));
        }
        assert_eq!(freshness.at(19), Some(after(0)));
        let seen = freshness.at(500_005).expect("some moment");
        assert!(seen <= after(5_000_000) && seen > after(4_900_000), "{:?}", seen - start);
        assert_eq!(freshness.at(u64::MAX), Some(after(100 * 99_999)));
        // The same index, later: still everything.
        freshness.record(999_990, after(20_000_000));
        assert_eq!(freshness.at(999_990), Some(after(20_000_000)));
    }

    #[test]
    fn many_moments_that_follow_closely_are_few() {
        let freshness = Freshness::default();
        let start = Instant::now();
        for i in 0..100_000_u64 {
            freshness.record(i + 1, start + Duration::from_micros(i * 100));
        }
        assert!(freshness.0.lock().samples.len() <= MAX_SAMPLES);
        // 5 s of the 10: within the resolution and the thinning.
        let seen = freshness.at(50_000).expect("some moment") - start;
        assert!(seen <= Duration::from_secs(5) && seen > Duration::from_secs(4), "{seen:?}");
    }

    #[test]
    fn what_was_heard_before_the_machine_slept_is_old() {
        let freshness = Freshness::default();
        freshness.record(1, Instant::now());
        assert!(freshness.at(1).is_some());
        freshness.0.lock().wake(asleep() + Duration::from_secs(3600));
        assert_eq!(freshness.at(1), None);
        // Of before, read after.
        freshness.record(1, Instant::now());
        assert_eq!(freshness.at(1), None);
        let later = Instant::now() + RESUME_GRACE;
        freshness.record(1, later);
        assert_eq!(freshness.at(1), Some(later));
    }
}
