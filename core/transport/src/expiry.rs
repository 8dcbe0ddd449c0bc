//! [`Expiry`]: when the other nodes will refuse this node's certificate. Open connections survive
//! that, so without a warning it would only show at the next failover.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;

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
}

impl Expiry {
    /// Asks the verifier that peers use, so that exactly the certificates on its path count.
    pub(super) fn of(
        file: PathBuf,
        chain: &[CertificateDer<'_>],
        verifier: &dyn ClientCertVerifier,
    ) -> Expiry {
        let mut last_valid = NEVER;
        // Each refusal names one certificate that ends earlier.
        while let Some((own, intermediates)) = chain.split_first()
            && let Err(rustls::Error::InvalidCertificate(CertificateError::ExpiredContext {
                not_after,
                ..
            })) = verifier.verify_client_cert(
                own,
                intermediates,
                UnixTime::since_unix_epoch(Duration::from_secs(last_valid)),
            )
            && not_after.as_secs() < last_valid
        {
            last_valid = not_after.as_secs();
        }
        Expiry { file, last_valid }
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
            0 => {
                "has expired, so this node can make no new connections, as a failover needs".into()
            }
            1..=DAY => "expires within a day".into(),
            left @ ..=WARNING_SECONDS => format!("expires within {} days", left.div_ceil(DAY)),
            _ => return None,
        };
        Some(format!("a certificate in {file} {state}: replace the file, which needs no restart"))
    }
}
