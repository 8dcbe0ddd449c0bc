//! [`VoterPolicy`]: automatic management of a cluster's voters.

use std::time::Duration;

use crate::error::{Error, ErrorCode, Result};

/// The maximum number of voters. Each write waits for a majority of them.
const MAX_VOTERS: u32 = 9;
/// A member that is unreachable for less than this may just be restarting.
const MIN_DELAY: Duration = Duration::from_secs(1);
/// One day, the limit for all durations in the API.
const MAX_DELAY: Duration = Duration::from_secs(86_400);

/// The cluster-wide setting for the number of voters and the handling of unreachable members. See
/// `Node::keep_voters`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VoterPolicy {
    /// The number of voters: 3, 5, 7 or 9. Additional members are learners until needed.
    pub voters: u32,
    /// How long a voter must be unreachable before a learner replaces it, and how long it must be
    /// reachable again before it regains its vote.
    pub replace_after: Duration,
    /// How long a member must be unreachable before it is removed; `None` means never. A voter is
    /// only removed after it has been replaced.
    pub remove_after: Option<Duration>,
}

impl VoterPolicy {
    /// A policy that keeps `voters` voters, replaces one after 30 seconds, and never removes
    /// members.
    pub fn new(voters: u32) -> Self {
        VoterPolicy { voters, replace_after: Duration::from_secs(30), remove_after: None }
    }

    /// Sets [`VoterPolicy::replace_after`]; at least a second.
    pub fn replace_after(mut self, duration: Duration) -> Self {
        self.replace_after = duration;
        self
    }

    /// Sets [`VoterPolicy::remove_after`]; longer than `replace_after`.
    pub fn remove_after(mut self, duration: Duration) -> Self {
        self.remove_after = Some(duration);
        self
    }

    /// # Errors
    /// `Config` (`CONFIG_QUORUM`).
    #[doc(hidden)]
    pub fn validate(&self) -> Result<()> {
        if self.voters.is_multiple_of(2) || !(3..=MAX_VOTERS).contains(&self.voters) {
            return Err(invalid(format!(
                "a cluster keeps 3, 5, 7 or {MAX_VOTERS} voters, not {}: an even number tolerates \
                 no more failures than the next lower odd number",
                self.voters
            )));
        }
        if !(MIN_DELAY..=MAX_DELAY).contains(&self.replace_after) {
            return Err(invalid(format!(
                "replace_after must be at least {} s and at most a day",
                MIN_DELAY.as_secs()
            )));
        }
        if self
            .remove_after
            .is_some_and(|duration| duration <= self.replace_after || duration > MAX_DELAY)
        {
            return Err(invalid(
                "remove_after must be longer than replace_after and at most a day",
            ));
        }
        Ok(())
    }
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorCode::ConfigQuorum, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_policies_are_rejected() {
        let seconds = Duration::from_secs;
        let good = VoterPolicy::new(3);
        for policy in [good, VoterPolicy::new(9), good.replace_after(seconds(1))] {
            policy.validate().unwrap();
        }
        good.remove_after(seconds(31)).validate().unwrap();
        for policy in [
            VoterPolicy::new(0),
            VoterPolicy::new(1),
            VoterPolicy::new(4),
            VoterPolicy::new(11),
            good.replace_after(Duration::from_millis(999)),
            good.replace_after(Duration::MAX),
            good.remove_after(seconds(30)),
            good.remove_after(Duration::MAX),
        ] {
            assert_eq!(
                policy.validate().unwrap_err().code().as_str(),
                "CONFIG_QUORUM",
                "{policy:?}"
            );
        }
    }
}
