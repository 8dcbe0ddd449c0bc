//! [`TokenKey`]: pre-authentication tokens, which show knowledge of the secret in the TLS
//! ClientHello.
//!
//! A TLS server only authenticates the client after a key exchange and a signature. A node
//! therefore sends a random nonce and its HMAC as an ALPN protocol name. Clients without a valid
//! token are refused before that work is done, and never see a certificate.
//!
//! Tokens only protect against overload; certificates still decide access. An eavesdropper can
//! replay a token, which costs the node a signature, or guess a weak secret offline. Slow key
//! derivation makes that guessing no faster than with a certificate.

use std::num::NonZeroU32;

use quorumlite_base::env;
use ring::{hmac, pbkdf2};

const PREFIX: &[u8] = b"quorumlite ";
const NONCE: usize = 16;
const SALT: &[u8] = b"quorumlite transport 1 pass";
/// PBKDF2 iterations, which take a few milliseconds each time a node is opened.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(10_000).expect("not 0");

/// Issues and verifies tokens.
pub(super) struct TokenKey(hmac::Key);

impl TokenKey {
    pub(super) fn new(secret: &str) -> TokenKey {
        let mut key = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, SALT, secret.as_bytes(), &mut key);
        TokenKey(hmac::Key::new(hmac::HMAC_SHA256, &key))
    }

    /// The key of the devices that trust the authority with this public key.
    pub(super) fn for_devices(public_key: &[u8]) -> TokenKey {
        TokenKey(hmac::Key::new(hmac::HMAC_SHA256, public_key))
    }

    /// A new token, or `None` if the OS has no randomness, in which case TLS fails too.
    pub(super) fn issue(&self) -> Option<Vec<u8>> {
        let mut nonce = [0; NONCE];
        env::random::fill(&mut nonce).ok()?;
        Some([PREFIX, &nonce, hmac::sign(&self.0, &nonce).as_ref()].concat())
    }

    pub(super) fn accepts(&self, token: &[u8]) -> bool {
        let parts = token.strip_prefix(PREFIX).and_then(|rest| rest.split_at_checked(NONCE));
        parts.is_some_and(|(nonce, tag)| hmac::verify(&self.0, nonce, tag).is_ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_valid_token_requires_the_secret() {
        let ours = TokenKey::new("s");
        let theirs = TokenKey::new("S");
        let token = ours.issue().unwrap();
        assert!(TokenKey::new("s").accepts(&token));
        assert_ne!(ours.issue().unwrap(), token);
        assert!(!theirs.accepts(&token));
        for i in 0..token.len() {
            assert!(!ours.accepts(&token[..i]));
            let mut other = token.clone();
            other[i] ^= 1;
            assert!(!ours.accepts(&other));
        }
        // The longest name that ALPN can carry.
        assert!(token.len() <= 255);
    }
}
