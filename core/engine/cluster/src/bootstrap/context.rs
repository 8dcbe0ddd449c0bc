//! The components and options that the startup steps share.

use std::sync::Arc;

use quorumlite_base::role::Role;
use quorumlite_base::voter_policy::VoterPolicy;

use crate::membership::feature_versions::VersionUpgrade;
use crate::membership::service::MembershipService;
use crate::peers::Peers;
use crate::replica::Replica;
use crate::routing::reads::Reads;
use quorumlite_consensus::Consensus;

/// Brings a node that was just opened into its cluster.
pub(crate) struct Bootstrap {
    pub consensus: Arc<Consensus>,
    pub peers: Arc<Peers>,
    pub reads: Arc<Reads>,
    pub membership: Arc<MembershipService>,
    pub upgrade: Arc<VersionUpgrade>,
    pub replica: Arc<Replica>,
}

/// The membership entry that this node requests.
#[derive(Debug, Clone)]
pub(crate) struct JoinOptions {
    pub address: String,
    pub role: Role,
    pub(crate) failure_domain: String,
    /// Addresses to ask, besides those of the members that this node knows.
    pub join: Vec<String>,
    /// Whether the option `peers` is set.
    pub has_peers: bool,
    /// The voter policy, if this node creates the cluster.
    pub voter_policy: Option<VoterPolicy>,
    /// The content hash of `import_file`, unless that is empty.
    pub import_hash: Option<String>,
}
