//! [`Keys`]: the encryption keys with which a node can read backups.

use hkdf::Hkdf;
use quorumlite_base::error::{Error, Result};
use quorumlite_transport::hex;
use sha2::Sha256;

/// A key is not stretched: it must be too long to guess.
const MIN_KEY_BYTES: usize = 16;

/// An option `key` and its `old_keys`. Without a key, only unencrypted backups are readable, and
/// with one only encrypted ones.
#[derive(Clone, Default)]
pub struct Keys(Vec<String>);

impl Keys {
    /// # Errors
    /// `CONFIG_INVALID` if a key is too short, or there are only old ones.
    pub fn new(key: Option<&str>, old_keys: &[String]) -> Result<Keys> {
        if key.is_none() && !old_keys.is_empty() {
            return Err(Error::invalid("old_keys requires key: set both"));
        }
        let all: Vec<String> =
            key.map(str::to_owned).into_iter().chain(old_keys.to_vec()).collect();
        if all.iter().any(|key| key.len() < MIN_KEY_BYTES) {
            return Err(Error::invalid(format!(
                "a backup key must be a random string of at least {MIN_KEY_BYTES} bytes, such as \
                 `openssl rand -hex 32` prints"
            )));
        }
        Ok(Keys(all))
    }

    /// The option `key`.
    pub fn newest(&self) -> Option<&str> {
        self.0.first().map(String::as_str)
    }

    /// Each key, or only `None` for backups without encryption.
    pub fn all(&self) -> impl Iterator<Item = Option<&str>> {
        let old = self.0.iter().skip(1).map(|key| Some(key.as_str()));
        [self.newest()].into_iter().chain(old)
    }
}

/// Identifies `key`, or the absence of one, without revealing it. It is stored in the log, so it must
/// never change.
pub fn fingerprint(key: Option<&str>) -> String {
    let Some(key) = key else { return "none".to_owned() };
    let salt = b"quorumlite backup fingerprint";
    let (digest, _) = Hkdf::<Sha256>::extract(Some(salt), key.as_bytes());
    hex(&std::array::from_fn(|at| digest[at]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprints_are_stable() {
        assert_eq!(fingerprint(None), "none");
        assert_eq!(fingerprint(Some("a key of sixteen bytes")), "6ea73789e6b14a0f215fda702cfc45a5");
    }

    #[test]
    fn every_key_must_be_long() {
        let long = "a key of sixteen bytes";
        assert!(Keys::new(Some(long), &[long.to_owned()]).is_ok());
        assert!(Keys::new(Some("short"), &[]).is_err());
        assert!(Keys::new(Some(long), &["short".to_owned()]).is_err());
        assert!(Keys::new(None, &[long.to_owned()]).is_err());
    }
}
