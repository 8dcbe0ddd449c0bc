//! [`Record`]: the JSON value of a cluster's key, and what it tells a new machine to do.

use serde::{Deserialize, Serialize};

/// The addresses of members that keep moving are dropped beyond this number, the oldest first.
const MAX_MEMBERS: usize = 64;

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The number of initial nodes, or 0 until one of them has said it.
    expected: u32,
    /// Their addresses. The list only grows, and only up to `expected`.
    initial: Vec<String>,
    /// It is set once the cluster exists, and never changes.
    pub cluster_id: Option<String>,
    /// The addresses of its members.
    pub members: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Open with these `peers`.
    Form(Vec<String>),
    /// Open with these addresses in `join`.
    Join(Vec<String>),
    /// Look again later, for this reason.
    Wait(String),
}

impl Record {
    pub fn decode(value: &[u8]) -> Option<Record> {
        serde_json::from_slice(value).ok()
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Adds a machine that expects this many initial nodes, if there is room for it. Returns whether
    /// the record has changed.
    ///
    /// # Errors
    /// The end of a sentence about the key, if the other machines expect another number.
    pub fn add(&mut self, address: &str, expected: Option<u32>) -> Result<bool, String> {
        let Some(expected) = expected.filter(|_| self.cluster_id.is_none()) else {
            return Ok(false);
        };
        if self.expected != 0 && self.expected != expected {
            return Err(format!(
                "expects {} nodes, and not {expected}: give all the same bootstrap_expect, or stop \
                 them and delete the key",
                self.expected
            ));
        }
        if self.is_complete() || self.has(address) {
            return Ok(false);
        }
        self.expected = expected;
        self.initial.push(address.to_owned());
        Ok(true)
    }

    /// Adds the address of a member of this cluster, if it is new. Returns whether it was.
    pub fn add_moved_member(&mut self, address: &str, cluster_id: &str) -> bool {
        let is_known = self.members.iter().any(|member| member == address);
        if is_known || self.cluster_id.as_deref() != Some(cluster_id) {
            return false;
        }
        self.members.drain(..self.members.len().saturating_sub(MAX_MEMBERS - 1));
        self.members.push(address.to_owned());
        true
    }

    /// The initial nodes, if they may be forming a cluster without the machine at `address`.
    pub fn forming_without(&self, address: &str) -> Option<String> {
        let is_forming = self.cluster_id.is_none() && self.is_complete();
        (is_forming && !self.has(address)).then(|| self.initial.join(", "))
    }

    /// What the machine at `address` does next.
    pub fn step(&self, address: &str) -> Step {
        if self.cluster_id.is_some() {
            Step::Join(self.members.clone())
        } else if self.is_complete() && self.has(address) {
            Step::Form(self.initial.clone())
        } else if self.is_complete() {
            Step::Join(self.initial.clone())
        } else if self.initial.is_empty() {
            Step::Wait("it has no cluster. Start the first nodes with bootstrap_expect".to_owned())
        } else {
            let count = self.initial.len();
            let addresses = self.initial.join(", ");
            Step::Wait(format!("{count} of {} nodes have started: {addresses}", self.expected))
        }
    }

    fn is_complete(&self) -> bool {
        self.expected != 0 && self.initial.len() >= self.expected as usize
    }

    fn has(&self, address: &str) -> bool {
        self.initial.iter().any(|initial| initial == address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(addresses: &[&str]) -> Vec<String> {
        addresses.iter().map(|address| address.to_string()).collect()
    }

    #[test]
    fn only_the_first_machines_form_the_cluster() {
        let mut record = Record::default();
        assert_eq!(record.add("joiner", None), Ok(false));
        assert_eq!(record.add("a", Some(2)), Ok(true));
        assert_eq!(record.add("a", Some(2)), Ok(false));
        assert_eq!(record.step("a"), Step::Wait("1 of 2 nodes have started: a".to_owned()));
        assert!(record.add("b", Some(3)).is_err());
        assert_eq!(record.add("b", Some(2)), Ok(true));
        assert_eq!(record.add("c", Some(2)), Ok(false));
        assert_eq!(record.step("a"), Step::Form(list(&["a", "b"])));
        assert_eq!(record.step("c"), Step::Join(list(&["a", "b"])));
    }

    #[test]
    fn no_machine_forms_a_cluster_once_there_has_been_one() {
        let mut record = Record::default();
        record.add("a", Some(2)).unwrap();
        record.add("b", Some(2)).unwrap();
        record.cluster_id = Some("id".to_owned());
        record.members = list(&["b", "c"]);
        assert_eq!(record.add("a", Some(5)), Ok(false));
        assert_eq!(record.step("a"), Step::Join(list(&["b", "c"])));
    }

    #[test]
    fn the_value_of_another_program_is_no_record() {
        assert_eq!(Record::decode(&Record::default().encode()), Some(Record::default()));
        assert_eq!(Record::decode(br#"{"api_addr": "http://a:4001"}"#), None);
    }
}
