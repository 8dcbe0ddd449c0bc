//! [`LeaderOptions`]: the options that decide how the cluster behaves while a node leads, and so
//! must be alike on all voters. Members exchange short digests of them, and never the values.

use std::collections::BTreeSet;

use quorumlite_archive::Keys;
use quorumlite_consensus::Timing;
use sha2::{Digest, Sha256};

use crate::config::Config;
use crate::proto::{LeaderOptions, OptionDigest};

impl LeaderOptions {
    /// The names and digests are part of the protocol. Store options and the paths of certificates
    /// are left out, because they may rightly differ between machines.
    pub(crate) fn of(config: &Config) -> LeaderOptions {
        let mut digests = Vec::new();
        let mut add = |name: &str, value: &dyn ToString| {
            let hash = Sha256::new().chain_update(name).chain_update(value.to_string()).finalize();
            let digest = u32::from_le_bytes([hash[0], hash[1], hash[2], hash[3]]);
            digests.push(OptionDigest { name: name.to_owned(), digest });
        };
        if let Some(backups) = &config.backups {
            add("backups", &"");
            add("backups.url", &backups.url.trim_end_matches('/'));
            if let Some(key) = &backups.key {
                add("backups.key", &Keys::bare(key));
            }
            add("backups.interval", &backups.interval.as_micros());
            add("backups.continuous", &backups.continuous.as_micros());
            add("backups.keep", &backups.keep);
            add("backups.only_if_changed", &backups.only_if_changed);
            add("backups.timestamped", &backups.timestamped);
        }
        for (name, secret) in &config.webhooks.credentials {
            add(&format!("credentials[{name}]"), secret);
        }
        if config.webhooks.ca.is_some() {
            add("webhook_ca", &"");
        }
        if config.webhooks.cert.is_some() {
            add("webhook_cert", &"");
        }
        if let Some(bytes) = &config.max_database_bytes {
            add("max_database_bytes", bytes);
        }
        if config.failure_timeout != Timing::DEFAULT {
            add("failure_timeout", &config.failure_timeout.as_micros());
        }
        LeaderOptions { digests }
    }

    pub(crate) fn has_backups(&self) -> bool {
        self.digest("backups").is_some()
    }

    /// The digest of the URL of the backups.
    pub(crate) fn backup_url(&self) -> Option<u32> {
        self.digest("backups.url")
    }

    /// The digest of the key of the backups, if they have one.
    pub(crate) fn backup_key(&self) -> Option<u32> {
        self.digest("backups.key")
    }

    fn digest(&self, name: &str) -> Option<u32> {
        self.digests.iter().find(|option| option.name == name).map(|option| option.digest)
    }
}

/// Describes how the options of `voters` differ, for `ProblemCode::OptionsDiffer`.
pub(crate) fn differences(voters: &[(String, LeaderOptions)]) -> Option<String> {
    let all = voters.iter().flat_map(|(_, options)| &options.digests);
    let names: BTreeSet<&str> = all.map(|option| option.name.as_str()).collect();
    let describe = |name: &str| {
        // A voter that lacks `backups` is not reported again for each of its fields.
        let parent = name.strip_prefix("backups.").map(|_| "backups");
        let mut groups: Vec<(Option<u32>, Vec<&str>)> = Vec::new();
        for (id, options) in voters {
            let digest = options.digest(name);
            match groups.iter_mut().find(|(other, _)| *other == digest) {
                _ if parent.is_some_and(|parent| options.digest(parent).is_none()) => {}
                Some((_, ids)) => ids.push(id),
                None => groups.push((digest, vec![id])),
            }
        }
        let listed: Vec<_> = groups.iter().map(|(_, ids)| ids.join(", ")).collect();
        match groups.iter().position(|(digest, _)| digest.is_none()) {
            _ if groups.len() < 2 => None,
            Some(unset) => Some(format!("{name} is not set on {}", listed[unset])),
            None => Some(format!("{name} differs between {}", listed.join(" and "))),
        }
    };
    let found: Vec<_> = names.into_iter().filter_map(describe).collect();
    (!found.is_empty()).then(|| {
        format!(
            "the voters differ in options that take effect on the leader: {}. Restart them one at \
             a time with the same options",
            found.join("; ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorumlite_archive::Backups;

    #[test]
    fn each_difference_is_named_once() {
        let backups = |key: &str| {
            Config::new("a").backups(Backups { key: Some(key.into()), ..Backups::new("store") })
        };
        let compare = |configs: [Config; 3]| {
            let ids = ["n1", "n2", "n3"].map(String::from);
            differences(
                &ids.into_iter().zip(configs.iter().map(LeaderOptions::of)).collect::<Vec<_>>(),
            )
        };
        assert_eq!(compare([backups("k"), backups("k"), backups("k").max_log_bytes(1)]), None);
        let hook = Config::new("a").credentials([("hook".into(), "secret".into())].into());
        let found = compare([backups("k"), backups("other").max_database_bytes(1), hook]).unwrap();
        let expected = ": backups is not set on n3; backups.key differs between n1 and n2; \
            credentials[hook] is not set on n1, n2; max_database_bytes is not set on n1, n3. ";
        assert!(found.contains(expected), "{found}");
    }
}
