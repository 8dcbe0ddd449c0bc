//! Compares the options of a client with those of its owner, so that none is silently ignored.

use quorumlite_base::error::Result;
use quorumlite_cluster::config::Config;
use quorumlite_cluster::{check_import_file, check_same_cluster, wrong_node_id};

use crate::ipc::protocol::Owner;

/// Fails unless the node of `owner` does all that `config` asks for.
///
/// # Errors
/// `CONFIG_IN_USE` if an option would be ignored; others for another node, cluster or file.
pub(super) async fn check_first_owner(config: &Config, owner: &Owner) -> Result<()> {
    if let Some(wanted) = config.node_id.as_ref().filter(|id| **id != owner.node_id) {
        return Err(wrong_node_id(config.dir(), &owner.node_id, wanted));
    }
    check_import_file(config).await?;
    let mut unmet = unmet_options(config, owner);
    let has_other_addresses = unmet.contains(&"join") || unmet.contains(&"peers");
    if has_other_addresses && check_same_cluster(config, &owner.node_id, &owner.cluster_id).await? {
        unmet.retain(|option| !config.is_seed(option));
    }
    refuse_unmet(config, owner, &unmet)
}

/// As [`check_first_owner`], for a later owner of the same node, which is in the same cluster.
pub(super) fn check_next_owner(config: &Config, owner: &Owner) -> Result<()> {
    let mut unmet = unmet_options(&config.for_takeover(Default::default()), owner);
    unmet.retain(|option| !config.is_seed(option) && *option != "voters");
    refuse_unmet(config, owner, &unmet)
}

/// Whether `owner` has an option that a process with `config` can neither supply nor inherit.
pub(super) fn would_lose_options(config: &Config, owner: &Owner) -> bool {
    let is_lost = |(name, digest): &(&str, Vec<u8>)| {
        owner.options.iter().any(|other| other.name == *name && other.sha256 != *digest)
    };
    owner.node_options.is_none() && config.shared_digests(false).iter().any(is_lost)
}

fn unmet_options(config: &Config, owner: &Owner) -> Vec<&'static str> {
    let reported = owner.options.iter().map(|option| (option.name.as_str(), option.sha256.clone()));
    let mut running: Vec<_> = reported.collect();
    // Another version may compute other digests from the same options.
    if let Some(options) = owner.node_options.clone() {
        running.extend(Config::new(config.dir()).inherit(options).shared_digests(false));
    }
    config.unmet_options(&running)
}

fn refuse_unmet(config: &Config, owner: &Owner, unmet: &[&str]) -> Result<()> {
    if unmet.is_empty() {
        return Ok(());
    }
    Err(config.options_in_use(&format!("process {}", owner.pid), unmet))
}
