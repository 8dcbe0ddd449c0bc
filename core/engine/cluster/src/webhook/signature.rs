//! [`Signer`]: symmetric signatures of Standard Webhooks (<https://www.standardwebhooks.com>).

use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD, Engine};
use quorumlite_base::error::{Error, Result};
use ring::hmac;

/// The keys of one credential. There are several while a secret is being rotated.
pub(super) struct Signer(Vec<hmac::Key>);

impl Signer {
    /// Parses secrets separated by whitespace. The error names only the credential.
    pub(super) fn new(name: &str, secrets: &str) -> Result<Signer> {
        let parse = |secret: &str| {
            let encoded = secret.strip_prefix("whsec_")?.trim_end_matches('=');
            let key = BASE64_STANDARD_NO_PAD.decode(encoded).ok().filter(|key| !key.is_empty())?;
            Some(hmac::Key::new(hmac::HMAC_SHA256, &key))
        };
        let keys: Option<Vec<_>> = secrets.split_whitespace().map(parse).collect();
        keys.filter(|keys| !keys.is_empty()).map(Signer).ok_or_else(|| {
            let message = format!("the credential {name:?} must be whsec_ followed by base64");
            Error::invalid(message)
        })
    }

    /// The `webhook-signature` header. `timestamp` is in Unix seconds.
    pub(super) fn sign(&self, id: &str, timestamp: u64, body: &[u8]) -> String {
        let signatures = self.0.iter().map(|key| {
            let mut mac = hmac::Context::with_key(key);
            mac.update(format!("{id}.{timestamp}.").as_bytes());
            mac.update(body);
            format!("v1,{}", BASE64_STANDARD.encode(mac.sign()))
        });
        signatures.collect::<Vec<_>>().join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signatures_match_the_reference_library() {
        let secret = format!("whsec_{}", BASE64_STANDARD.encode("0123456789abcdef01234567"));
        let sign =
            |secrets: &str| Signer::new("a", secrets).unwrap().sign("s-7", 1_800_000_000, b"{}");
        let expected = "v1,1oyvm9Yj25BfHysd2f+jK3XwE4Qu4Op6O0iv0990W1o=";
        assert_eq!(sign(&secret), expected);
        assert_eq!(sign(&format!("whsec_AA== {secret}")).split(' ').nth(1), Some(expected));
    }

    #[test]
    fn a_malformed_secret_is_rejected_and_not_quoted() {
        for secret in ["", "whsec_", "hush", "whsec_hush!"] {
            let Err(error) = Signer::new("a", secret) else { panic!("accepted {secret:?}") };
            assert!(!format!("{error:?}").contains("hush"));
        }
    }
}
