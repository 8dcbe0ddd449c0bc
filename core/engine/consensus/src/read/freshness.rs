//! [`Freshness`]: the age of this node's data.
//!
//! The data is as fresh as the last instant whose commit index is applied here. Contact with the
//! leader is not enough: a node that is hours behind still receives heartbeats.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use openraft::{Instant as _, ServerState};
use quorumlite_base::env::{self, suspended_time};
use quorumlite_base::sync::{Mutex, MutexGuard};

use crate::types::{self, LogId, Metrics};

/// Samples closer than this are merged.
const RESOLUTION: Duration = Duration::from_millis(10);
/// Beyond this many samples the resolution is halved. That can overstate the age, but never
/// understates it.
const MAX_SAMPLES: usize = 1024;

/// Samples of the cluster's commit index over time.
pub(crate) struct Freshness(Mutex<State>);

impl Default for Freshness {
    fn default() -> Freshness {
        Freshness(Mutex::new(State { asleep: suspended_time(), ..State::default() }))
    }
}

#[derive(Default)]
struct State {
    /// The last moment at which everything that was committed is applied here.
    fresh: Option<Instant>,
    /// Samples that may not be applied yet, ascending in both index and time.
    samples: VecDeque<(u64, Instant)>,
    /// How often [`RESOLUTION`] was doubled.
    doubled: u32,
    /// On the leader, the last acknowledgement by a quorum.
    quorum: Option<Quorum>,
    /// The machine's total suspended time, and when a resume was last detected.
    asleep: Duration,
    awake: Option<Instant>,
}

/// Smaller differences between the clocks are measurement noise.
const SUSPEND_THRESHOLD: Duration = Duration::from_millis(100);
/// Messages read this soon after a resume may predate the suspension.
const RESUME_GRACE: Duration = Duration::from_secs(1);

impl State {
    /// Discards all samples after a suspension, which the monotonic clock does not count.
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
        state.wake(suspended_time());
        state
    }

    /// At `at` nothing beyond `committed` was committed in the cluster.
    pub(crate) fn record(&self, committed: u64, at: Instant) {
        let mut state = self.state();
        let is_single_node = matches!(state.quorum, Some(Quorum::Always));
        if !is_single_node && state.awake.is_some_and(|awake| at < awake + RESUME_GRACE) {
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
                // The commit index is unchanged, so only advance the time.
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
        // After 24 doublings the resolution exceeds a day.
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
    pub(crate) fn at(&self, applied: u64) -> Option<Instant> {
        let mut state = self.state();
        while let Some((committed, at)) = state.samples.front().copied()
            && committed <= applied
        {
            state.fresh = Some(at);
            state.samples.pop_front();
        }
        state.fresh
    }

    /// On the leader, samples the commit index at the last quorum acknowledgement. The index is
    /// reliable only once an entry of the current term is committed.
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

    /// On the leader, the time since the last quorum acknowledgement.
    pub(crate) fn quorum_age(&self) -> Duration {
        match self.state().quorum {
            Some(Quorum::Always) => Duration::ZERO,
            Some(Quorum::At(at)) => env::since(at),
            None => Duration::MAX,
        }
    }

    /// Samples the commit index sent by the leader of `term`. `followed` is that leader's last
    /// quorum acknowledgement, because a deposed leader does not know of later commits.
    pub(crate) fn follow(&self, term: u64, leader_commit: Option<&LogId>, followed: Instant) {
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
    fn freshness_is_the_last_fully_applied_sample() {
        let freshness = Freshness::default();
        let start = Instant::now();
        let after = |ms| start + Duration::from_millis(ms);
        assert_eq!(freshness.at(100), None);
        freshness.record(10, after(0));
        freshness.record(20, after(100));
        freshness.record(30, after(200));
        assert_eq!(freshness.at(9), None);
        assert_eq!(freshness.at(19), Some(after(0)));
        // The node receives heartbeats for hours, but applies nothing.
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
    fn frequent_samples_are_merged() {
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
    fn a_suspension_discards_earlier_samples() {
        let freshness = Freshness::default();
        freshness.record(1, Instant::now());
        assert!(freshness.at(1).is_some());
        freshness.0.lock().wake(suspended_time() + Duration::from_secs(3600));
        assert_eq!(freshness.at(1), None);
        // Sent before the suspension, read after it.
        freshness.record(1, Instant::now());
        assert_eq!(freshness.at(1), None);
        let later = Instant::now() + RESUME_GRACE;
        freshness.record(1, later);
        assert_eq!(freshness.at(1), Some(later));
    }
}
