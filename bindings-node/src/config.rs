//! The options of `open`, and what other options have in common.

use std::time::Duration;

use napi_derive::napi;
use quorumlite::{Config, Consistency, Error, Role, VoterPolicy};

use crate::stores::{BackupsOptions, RestoreOptions};

/// The options of `open`, described in `ts/types.ts`; `ts/arguments.ts` has checked their types.
#[napi(object, object_to_js = false)]
pub struct OpenOptions {
    pub dir: String,
    pub node_id: Option<String>,
    pub listen: Option<String>,
    pub advertise: Option<String>,
    pub join: Option<Vec<String>>,
    pub peers: Option<Vec<String>>,
    pub secret: Option<String>,
    pub ca: Option<String>,
    pub cert: Option<String>,
    pub key: Option<String>,
    pub insecure: Option<bool>,
    pub announce: Option<bool>,
    pub socket: Option<bool>,
    pub role: Option<String>,
    pub failure_domain: Option<String>,
    pub voters: Option<u32>,
    pub timeout: Option<f64>,
    pub consistency: Option<String>,
    pub max_log_bytes: Option<f64>,
    pub check_interval: Option<f64>,
    pub boot: Option<String>,
    pub backups: Option<BackupsOptions>,
    pub restore: Option<RestoreOptions>,
    pub bigint: Option<bool>,
}

/// A duration of the core.
///
/// # Errors
/// `CONFIG_TIMEOUT` where `v` is negative, not a number or too large.
pub(crate) fn seconds(name: &str, v: Option<f64>) -> quorumlite::Result<Option<Duration>> {
    v.map(Duration::try_from_secs_f64).transpose().map_err(|e| {
        Error::config("CONFIG_TIMEOUT", format!("{name} is not a number of seconds: {e}"))
    })
}

/// What `keepVoters` was given.
///
/// # Errors
/// As [`seconds`].
pub(crate) fn voter_policy(
    voters: Option<u32>,
    replace_after: Option<f64>,
    remove_after: Option<f64>,
) -> quorumlite::Result<Option<VoterPolicy>> {
    let Some(mut policy) = voters.map(VoterPolicy::new) else { return Ok(None) };
    if let Some(away) = seconds("replaceAfter", replace_after)? {
        policy = policy.replace_after(away);
    }
    if let Some(away) = seconds("removeAfter", remove_after)? {
        policy = policy.remove_after(away);
    }
    Ok(Some(policy))
}

impl TryFrom<OpenOptions> for Config {
    type Error = Error;

    fn try_from(o: OpenOptions) -> quorumlite::Result<Self> {
        let mut config = Config::new(o.dir)
            .join(o.join.unwrap_or_default())
            .peers(o.peers.unwrap_or_default())
            .insecure(o.insecure.unwrap_or_default())
            .socket(o.socket.unwrap_or(true))
            .announce(o.announce.unwrap_or_default());
        if let Some(id) = o.node_id {
            config = config.node_id(id);
        }
        if let Some(address) = o.listen {
            config = config.listen(address);
        }
        if let Some(address) = o.advertise {
            config = config.advertise(address);
        }
        config = match (o.secret, o.ca, o.cert, o.key) {
            (None, None, None, None) => config,
            (Some(secret), None, None, None) => config.secret(secret),
            (None, Some(ca), Some(cert), Some(key)) => config.certificates(ca, cert, key),
            (None, ..) => {
                let message =
                    "ca, cert and key belong together; give all three, or a secret instead";
                return Err(Error::config("CONFIG_CERTIFICATES", message));
            }
            (Some(_), ..) => {
                let message = "secret and ca, cert, key exclude each other; give one or the other";
                return Err(Error::config("CONFIG_CERTIFICATES", message));
            }
        };
        if let Some(role) = o.role {
            config = config.role(role.parse::<Role>()?);
        }
        if let Some(label) = o.failure_domain {
            config = config.failure_domain(label);
        }
        if let Some(voters) = o.voters {
            config = config.voters(voters);
        }
        if let Some(timeout) = seconds("timeout", o.timeout)? {
            config = config.timeout(timeout);
        }
        if let Some(level) = o.consistency {
            config = config.consistency(level.parse::<Consistency>()?);
        }
        if let Some(bytes) = o.max_log_bytes {
            // `as` saturates, and what is below the least that the core takes stays below.
            config = config.max_log_bytes(bytes as u64);
        }
        if let Some(interval) = seconds("checkInterval", o.check_interval)? {
            config = config.check_interval(interval);
        }
        if let Some(file) = o.boot {
            config = config.boot(file);
        }
        if let Some(backups) = o.backups {
            config = config.backups(backups.try_into()?);
        }
        if let Some(restore) = o.restore {
            config = config.restore(restore.into());
        }
        config.validate()?;
        Ok(config)
    }
}
