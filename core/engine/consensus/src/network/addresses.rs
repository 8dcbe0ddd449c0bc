//! [`Addresses`]: the current address of each member.
//!
//! A majority that has moved cannot commit its new addresses until its members find each other. The
//! address in a handshake therefore applies until the membership has a newer one.

use std::collections::HashMap;
use std::sync::Arc;

use quorumlite_base::env::InjectedBug;
use quorumlite_base::sync::RwLock;

use super::absence::Absences;
use crate::types::{NodeId, SharedInfo};

/// The latest known address of every member.
#[derive(Clone, Default)]
pub struct Addresses {
    known: Arc<RwLock<HashMap<NodeId, MemberAddress>>>,
    pub(crate) absences: Absences,
}

#[derive(Default)]
struct MemberAddress {
    /// The address in the membership; empty until that is loaded.
    listed: String,
    /// A newer address from the member's handshake. If members move while there is no leader, they
    /// must find each other before they can update the membership.
    announced: Option<String>,
}

impl Addresses {
    /// Takes over the addresses of a membership.
    pub(crate) fn update<'a>(&self, members: impl Iterator<Item = (&'a NodeId, &'a SharedInfo)>) {
        let mut all = self.known.write();
        for (id, info) in members {
            let known = all.entry(id.clone()).or_default();
            if known.listed != info.address {
                if !known.listed.is_empty() {
                    known.announced = None;
                }
                known.listed.clone_from(&info.address);
            }
        }
    }

    /// Records the address that a member announced.
    pub fn record(&self, node_id: &str, address: &str) {
        let id = NodeId::from(node_id);
        let is_new =
            |known: &MemberAddress| known.announced.as_deref().unwrap_or(&known.listed) != address;
        if self.known.read().get(&id).is_none_or(is_new)
            && !InjectedBug::IgnoreNewAddress.is_active()
        {
            tracing::info!(node_id, address, "a member's address has changed");
            self.known.write().entry(id).or_default().announced = Some(address.to_owned());
        }
        self.absences.record_contact(node_id);
    }

    /// Records that `address` is unreachable. An announced one is discarded until it is announced
    /// again.
    pub(crate) fn forget(&self, id: &NodeId, address: &str) {
        self.absences.record_failure(id.as_str());
        let is_announced = |known: &MemberAddress| known.announced.as_deref() == Some(address);
        if self.known.read().get(id).is_some_and(is_announced)
            && let Some(known) = self.known.write().get_mut(id)
            && is_announced(known)
        {
            known.announced = None;
        }
    }

    /// The address of `id`, if known.
    pub fn get(&self, id: &NodeId) -> Option<String> {
        let all = self.known.read();
        let known = all.get(id)?;
        let address = known.announced.as_ref().unwrap_or(&known.listed);
        (!address.is_empty()).then(|| address.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemberInfo;

    #[test]
    fn the_latest_address_wins() {
        let addresses = Addresses::default();
        let id = NodeId::from("n1");
        let list = |address: &str| {
            let info = MemberInfo { address: address.to_owned(), ..Default::default() };
            let info = SharedInfo::from(info);
            addresses.update([(&id, &info)].into_iter());
        };
        assert_eq!(addresses.get(&id), None);
        // Before the membership was read.
        addresses.record("n1", "b:1");
        for (listed, expected) in [("a:1", "b:1"), ("a:1", "b:1"), ("c:1", "c:1")] {
            list(listed);
            assert_eq!(addresses.get(&id).as_deref(), Some(expected));
        }
        addresses.record("n1", "d:1");
        assert_eq!(addresses.get(&id).as_deref(), Some("d:1"));
        addresses.forget(&id, "e:1");
        assert_eq!(addresses.get(&id).as_deref(), Some("d:1"));
        addresses.forget(&id, "d:1");
        assert_eq!(addresses.get(&id).as_deref(), Some("c:1"));
        addresses.record("n1", "d:1");
        // Back again.
        addresses.record("n1", "c:1");
        list("c:1");
        assert_eq!(addresses.get(&id).as_deref(), Some("c:1"));
    }
}
