//! [`Expiry`]: when other nodes or HTTPS clients will refuse this node's certificate. Open
//! connections survive that, so without a warning it might only show at the next failover.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, RootCertStore};

use crate::tls_config::provider;

const DAY: u64 = 24 * 3600;
/// Less than the 30 days at which common tools renew a certificate.
const WARNING_SECONDS: u64 = 28 * DAY;
/// The last second of the year 9999, with which RFC 5280 says that a certificate never expires.
const NEVER: u64 = 253_402_300_799;

/// The end of a certificate chain's validity.
#[derive(Debug, Clone)]
pub struct Expiry {
    file: PathBuf,
    /// In seconds since 1970.
    last_valid: u64,
    /// What fails afterwards.
    consequence: &'static str,
}

impl Expiry {
    /// Asks the verifier that peers use, so that exactly the certificates on its path count.
    pub(super) fn of(
        file: PathBuf,
        chain: &[CertificateDer<'_>],
        verifier: &dyn ClientCertVerifier,
    ) -> Expiry {
        let last_valid = last_valid(chain, |own, intermediates, time| {
            verifier.verify_client_cert(own, intermediates, time).map(drop)
        });
        let consequence = "this node can make no new connections, as a failover needs";
        Expiry { file, last_valid, consequence }
    }

    /// Reads the files of an HTTPS server. `None` if it could not use them, as during a renewal.
    pub fn of_https(cert: &Path, key: &Path) -> Option<Expiry> {
        let chain = CertificateDer::pem_file_iter(cert).and_then(Iterator::collect).ok()?;
        let key = PrivateKeyDer::from_pem_file(key).ok()?;
        let provider = provider();
        let chain = CertifiedKey::from_der(chain, key, &provider).ok()?.cert;
        // The clients' authorities are unknown. The search for one checks the dates along the way.
        let last_valid = last_valid(&chain, |own, intermediates, time| {
            verify_server_cert_signed_by_trust_anchor(
                &ParsedCertificate::try_from(own)?,
                &RootCertStore::empty(),
                intermediates,
                time,
                provider.signature_verification_algorithms.all,
            )
        });
        Some(Expiry { file: cert.to_owned(), last_valid, consequence: "HTTPS clients refuse it" })
    }

    /// The seconds for which the chain remains valid. Zero means that it has expired.
    pub fn seconds_left(&self, now: SystemTime) -> u64 {
        let now = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        (self.last_valid + 1).saturating_sub(now.as_secs())
    }

    /// What to tell the operator, from four weeks before the end on.
    pub fn warning(&self, now: SystemTime) -> Option<String> {
        let file = self.file.display();
        let state = match self.seconds_left(now) {
            0 => format!("has expired, so {}", self.consequence),
            1..=DAY => "expires within a day".into(),
            left @ ..=WARNING_SECONDS => format!("expires within {} days", left.div_ceil(DAY)),
            _ => return None,
        };
        Some(format!("a certificate in {file} {state}: replace the file, which needs no restart"))
    }
}

/// The last second at which `verify` finds no expired certificate in `chain`.
fn last_valid(
    chain: &[CertificateDer<'_>],
    verify: impl Fn(&CertificateDer<'_>, &[CertificateDer<'_>], UnixTime) -> Result<(), rustls::Error>,
) -> u64 {
    let mut last_valid = NEVER;
    // Each refusal names one certificate that ends earlier.
    while let Some((own, intermediates)) = chain.split_first()
        && let Err(rustls::Error::InvalidCertificate(CertificateError::ExpiredContext {
            not_after,
            ..
        })) =
            verify(own, intermediates, UnixTime::since_unix_epoch(Duration::from_secs(last_valid)))
        && not_after.as_secs() < last_valid
    {
        last_valid = not_after.as_secs();
    }
    last_valid
}
