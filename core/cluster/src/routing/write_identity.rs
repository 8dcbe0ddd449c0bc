//! [`Identities`]: what tells one write from every other, so that it is applied once however often it is sent.

use std::collections::VecDeque;
use std::sync::Arc;

use quorumlite_base::env;
use quorumlite_base::env::Mistake;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::Statement;
use quorumlite_base::sync::Mutex;
use quorumlite_sqlite::{Key, Step};

use crate::consensus::{Proposed, codec};
use crate::proto;

/// Gives every write its identity and knows which are answered (the client side of RIFL, Lee et
/// al., SOSP 2015).
pub struct Identities {
    instance: u128,
    open: Mutex<Open>,
}

struct Open {
    client: u128,
    /// All writes below this are answered.
    floor: u64,
    /// Whether those from there on are; the first is not.
    answered: VecDeque<bool>,
}

/// A write that has no answer after so many later ones keeps its number for itself: replicas remember the answers of one
/// client up to twice that, and would refuse it as one that they have forgotten.
const AHEAD: u64 = 8192;

/// One write's identity; it counts as answered when this is dropped.
pub struct WriteIdentity {
    identities: Arc<Identities>,
    client: u128,
    sequence: u64,
    /// The answers of all writes below this were seen when it began.
    acked_below: u64,
}

impl Identities {
    pub fn new() -> Result<Arc<Identities>> {
        let mut client = [0; 16];
        env::random::fill(&mut client).map_err(|e| {
            Error::new(
                ErrorKind::Unavailable,
                "NO_RANDOMNESS",
                format!("the operating system gives no randomness: {e}"),
            )
        })?;
        let client = u128::from_be_bytes(client);
        let open = Open { client, floor: 1, answered: VecDeque::new() };
        Ok(Arc::new(Identities { instance: client, open: Mutex::new(open) }))
    }

    /// What tells this open node from every other.
    pub fn instance(&self) -> Vec<u8> {
        self.instance.to_be_bytes().to_vec()
    }

    pub fn begin(self: &Arc<Self>) -> WriteIdentity {
        let mut open = self.open.lock();
        if open.answered.len() as u64 >= AHEAD {
            let client = open.client.wrapping_add(1);
            *open = Open { client, floor: 1, answered: VecDeque::new() };
        }
        let (client, sequence) = (open.client, open.floor + open.answered.len() as u64);
        open.answered.push_back(false);
        let acked_below =
            if Mistake::AcknowledgeOpenWrites.is_made() { sequence } else { open.floor };
        drop(open);
        WriteIdentity { identities: self.clone(), client, sequence, acked_below }
    }
}

impl WriteIdentity {
    /// The same at each try.
    pub(crate) fn command(
        &self,
        statements: &[Statement],
        steps: &[Step],
        key: Option<&Key>,
    ) -> proto::Command {
        proto::Command {
            client: self.client.to_be_bytes().to_vec(),
            statements: statements.iter().map(codec::statement_to_proto).collect(),
            ..self.rest(steps, key)
        }
    }

    /// As [`WriteIdentity::command`], where this node leads.
    pub(crate) fn proposed(
        &self,
        statements: Arc<[Statement]>,
        steps: &[Step],
        key: Option<&Key>,
    ) -> Result<Proposed> {
        Proposed::new(self.client, statements, self.rest(steps, key))
    }

    fn rest(&self, steps: &[Step], key: Option<&Key>) -> proto::Command {
        proto::Command {
            sequence: self.sequence,
            acked_below: self.acked_below,
            steps: steps.iter().map(codec::step_to_proto).collect(),
            key: key.map(codec::key_to_proto),
            ..Default::default()
        }
    }
}

impl Drop for WriteIdentity {
    fn drop(&mut self) {
        let mut open = self.identities.open.lock();
        if open.client == self.client {
            let at = (self.sequence - open.floor) as usize;
            open.answered[at] = true;
            while open.answered.front() == Some(&true) {
                open.answered.pop_front();
                open.floor += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_stays_without_an_answer_is_not_forgotten_behind_the_others() {
        let identities = Identities::new().unwrap();
        let instance = identities.instance();
        let stuck = identities.begin();
        let sequences = (0..20_000).map(|_| {
            let write = identities.begin();
            (write.client == stuck.client, write.sequence)
        });
        let of_the_same = sequences.filter(|(same, _)| *same).map(|(_, sequence)| sequence).max();
        assert_eq!(of_the_same, Some(AHEAD));
        drop(stuck);
        let later = identities.begin();
        assert_eq!(later.acked_below, later.sequence, "nothing of another client holds it back");
        assert_eq!(identities.instance(), instance);
    }

    #[test]
    fn nothing_is_acknowledged_beyond_the_first_write_without_an_answer() {
        let identities = Identities::new().unwrap();
        let [first, second, third] = [(); 3].map(|()| identities.begin());
        drop(second);
        assert_eq!(identities.begin().acked_below, first.sequence);
        drop(first);
        assert_eq!(identities.begin().acked_below, third.sequence);
        drop(third);
        let sixth = identities.begin();
        assert_eq!((sixth.sequence, sixth.acked_below), (6, 6));
    }
}
