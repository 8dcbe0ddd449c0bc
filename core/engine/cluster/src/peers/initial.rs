//! [`InitialPeers`]: the nodes that form a cluster together, and the machines behind their names.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_transport::{machines, pinned_address, resolve_service};

use crate::config::{Config, shared_name};

/// The options `peers` and `bootstrap_expect`.
#[derive(Debug, Clone)]
pub(crate) struct InitialPeers {
    names: Vec<String>,
    /// How many nodes there must be. It is 0 without `peers`.
    pub(crate) count: usize,
    /// Whether a name may stand for several nodes.
    pub(crate) has_shared_names: bool,
    listens_on_ipv6: bool,
}

impl InitialPeers {
    pub(crate) fn of(config: &Config) -> InitialPeers {
        InitialPeers {
            names: config.peers.clone(),
            count: config.initial_members(),
            has_shared_names: config.bootstrap_expect.is_some(),
            listens_on_ipv6: config.listen.as_ref().is_some_and(|listen| listen.starts_with('[')),
        }
    }

    /// The first name in `peers`.
    pub(crate) fn first(&self) -> Option<&str> {
        self.names.first().map(String::as_str)
    }

    /// One address for each node, according to what DNS says now. A name that does not resolve
    /// stands for itself, and so for a node that cannot be reached.
    pub(crate) async fn resolve(&self) -> BTreeSet<String> {
        if !self.has_shared_names {
            return self.names.iter().cloned().collect();
        }
        let services = join_all(self.names.iter().cloned().map(resolve_service)).await.concat();
        let hosts = join_all(services.iter().map(|host| machines(host))).await;
        hosts.into_iter().flat_map(|found| of_one_family(found, self.listens_on_ipv6)).collect()
    }

    /// # Errors
    /// `Config` (`CONFIG_INVALID`) if a name resolves to several machines whose number is unknown.
    /// They could create separate clusters.
    pub(crate) async fn check_names(&self) -> Result<()> {
        for name in self.names.iter().filter(|_| !self.has_shared_names) {
            // A name that does not resolve yet counts as a missing peer.
            let Ok(found) = env::socket::look_up(name).await else { continue };
            let found: BTreeSet<_> = found.collect();
            let v4 = found.iter().filter(|address| address.is_ipv4()).count();
            if v4.max(found.len() - v4) > 1 {
                return Err(shared_name(name));
            }
        }
        Ok(())
    }
}

/// A machine may have an address of each family. The larger family has all machines.
fn of_one_family(machines: Vec<String>, prefers_ipv6: bool) -> Vec<String> {
    let is_ipv6 = |machine: &String| pinned_address(machine).is_some_and(|at| at.is_ipv6());
    let (v6, v4): (Vec<_>, Vec<_>) = machines.into_iter().partition(is_ipv6);
    if v6.len() > v4.len() || v6.len() == v4.len() && prefers_ipv6 { v6 } else { v4 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_with_two_addresses_counts_once() {
        let v4 = ["db:1@10.0.0.1:1", "db:1@10.0.0.2:1"].map(String::from);
        let v6 = ["db:1@[fd00::1]:1", "db:1@[fd00::2]:1", "db:1@[fd00::3]:1"].map(String::from);
        assert_eq!(of_one_family([&v4, &v6[..2]].concat(), false), v4);
        assert_eq!(of_one_family([&v4, &v6[..2]].concat(), true), v6[..2]);
        assert_eq!(of_one_family([&v4, &v6[..]].concat(), false), v6);
        assert_eq!(of_one_family(vec!["db:1".to_owned()], true), ["db:1"]);
    }
}
