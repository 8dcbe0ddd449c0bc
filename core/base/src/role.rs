//! [`Role`]: voter or learner.

use crate::error::{Error, ErrorCode, Result};

/// A node's role in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Role {
    /// Votes, counts towards the quorum and can become leader.
    #[default]
    Voter,
    /// Keeps a replica, serves reads and forwards writes, but never votes. This suits a phone.
    Learner,
}

impl Role {
    /// The name of the role, as every language spells it.
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Voter => "voter",
            Role::Learner => "learner",
        }
    }
}

impl std::str::FromStr for Role {
    type Err = Error;

    fn from_str(s: &str) -> Result<Self> {
        match s {
            "voter" => Ok(Role::Voter),
            "learner" => Ok(Role::Learner),
            other => Err(Error::new(
                ErrorCode::ConfigInvalid,
                format!("unknown role {other:?}; use \"voter\" or \"learner\""),
            )),
        }
    }
}
