//! [`PassKey`]: how a node shows in the very first message of TLS that it knows the secret.
//!
//! TLS alone lets a server learn who dials only after it has agreed on a key and signed. A node that knows the
//! secret therefore names a protocol (ALPN) that nobody else can make up: random bytes with their HMAC. Whoever
//! names none is refused before anything is computed for it, and never sees a certificate.
//!
//! This guards nothing but the port's capacity: who may talk is still decided by the certificates. A pass can be
//! read and shown again by whoever sees the traffic, who then costs the node a signature. And he can search
//! for a guessable secret offline; the key is derived slowly, so that this is no faster than with a certificate.

use std::num::NonZeroU32;

use quorumlite_base::env;
use ring::{hmac, pbkdf2};

const PREFIX: &[u8] = b"quorumlite ";
const NONCE: usize = 16;
const SALT: &[u8] = b"quorumlite transport 1 pass";
/// Some milliseconds, once for each node that is opened.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(10_000).expect("not 0");

/// Makes and checks passes.
pub(super) struct PassKey(hmac::Key);

impl PassKey {
    pub(super) fn new(secret: &str) -> PassKey {
        let mut key = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, SALT, secret.as_bytes(), &mut key);
        PassKey(hmac::Key::new(hmac::HMAC_SHA256, &key))
    }

    /// A new pass; none where the system has no randomness, which TLS would not survive either.
    pub(super) fn issue(&self) -> Option<Vec<u8>> {
        let mut nonce = [0; NONCE];
        env::random::fill(&mut nonce).ok()?;
        Some([PREFIX, &nonce, hmac::sign(&self.0, &nonce).as_ref()].concat())
    }

    pub(super) fn accepts(&self, pass: &[u8]) -> bool {
        let parts = pass.strip_prefix(PREFIX).and_then(|rest| rest.split_at_checked(NONCE));
        parts.is_some_and(|(nonce, tag)| hmac::verify(&self.0, nonce, tag).is_ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_knows_the_secret_makes_a_pass() {
        let (ours, theirs) = (PassKey::new("s"), PassKey::new("S"));
        let pass = ours.issue().unwrap();
        assert!(PassKey::new("s").accepts(&pass));
        assert_ne!(ours.issue().unwrap(), pass);
        assert!(!theirs.accepts(&pass));
        for i in 0..pass.len() {
            assert!(!ours.accepts(&pass[..i]));
            let mut other = pass.clone();
            other[i] ^= 1;
            assert!(!ours.accepts(&other));
        }
        // The longest name that ALPN can carry.
        assert!(pass.len() <= 255);
    }
}
