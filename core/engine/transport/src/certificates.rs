//! [`Certificates`]: user-provided PEM files, reloaded when they change.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::sync::Mutex;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::Expiry;
use crate::tls_config::{Configs, DeviceServer, provider};

/// The minimum time between checks for changed files.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// The three files and what was last read from them.
pub(super) struct Certificates {
    ca: PathBuf,
    cert: PathBuf,
    key: PathBuf,
    check_every: Duration,
    loaded: Mutex<Loaded>,
    /// Apart from `loaded`, whose lock is held during disk I/O.
    expiry: Mutex<Expiry>,
}

struct Loaded {
    configs: Configs,
    stamps: [Stamp; 3],
    checked: Instant,
}

/// Changes when a file is written or replaced. `None` if its metadata is unreadable.
type Stamp = Option<(SystemTime, u64)>;

impl Certificates {
    /// Reads the files.
    ///
    /// # Errors
    /// `CONFIG_INVALID`, naming the file and what is wrong with it.
    pub(super) fn load(ca: &Path, cert: &Path, key: &Path) -> Result<Self> {
        Self::load_checked_every(ca, cert, key, CHECK_EVERY)
    }

    pub(super) fn load_checked_every(
        ca: &Path,
        cert: &Path,
        key: &Path,
        check_every: Duration,
    ) -> Result<Self> {
        // Stamps are taken before reading: a change in between is then seen at the next check.
        let stamps = [stamp(ca), stamp(cert), stamp(key)];
        let (configs, expiry) = read(ca, cert, key)?;
        Ok(Certificates {
            ca: ca.to_owned(),
            cert: cert.to_owned(),
            key: key.to_owned(),
            check_every,
            loaded: Mutex::new(Loaded { configs, stamps, checked: env::now() }),
            expiry: Mutex::new(expiry),
        })
    }

    /// Of the chain that was last read.
    pub(super) fn expiry(&self) -> Expiry {
        self.expiry.lock().clone()
    }

    /// The configurations for a new connection. If changed files are unusable (for example, only
    /// partly replaced), logs a warning and keeps the previous ones.
    pub(super) fn current(&self) -> Configs {
        let mut loaded = self.loaded.lock();
        if env::since(loaded.checked) >= self.check_every {
            loaded.checked = env::now();
            let stamps = [stamp(&self.ca), stamp(&self.cert), stamp(&self.key)];
            if stamps != loaded.stamps {
                match read(&self.ca, &self.cert, &self.key) {
                    Ok((configs, expiry)) => {
                        tracing::info!(cert = %self.cert.display(), "reloaded the certificates");
                        loaded.configs = configs;
                        loaded.stamps = stamps;
                        *self.expiry.lock() = expiry;
                    }
                    Err(error) => tracing::warn!(
                        %error,
                        "changed certificate files cannot be used; keeping the previous ones"
                    ),
                }
            }
        }
        loaded.configs.clone()
    }
}

fn stamp(path: &Path) -> Stamp {
    let metadata = fs::metadata(path).ok()?;
    Some((metadata.modified().ok()?, metadata.len()))
}

fn read(ca: &Path, cert: &Path, key: &Path) -> Result<(Configs, Expiry)> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates_in("ca", ca)? {
        roots.add(certificate).map_err(|e| bad("ca", ca, &e))?;
    }
    let chain = certificates_in("cert", cert)?;
    let pem = read_file("key", key)?;
    let private_key = PrivateKeyDer::from_pem_slice(&pem).map_err(|e| match e {
        rustls::pki_types::pem::Error::NoItemsFound => {
            bad("key", key, &"it contains no unencrypted private key in PEM format")
        }
        e => bad("key", key, &e),
    })?;
    let provider = provider();
    // Validate the key separately, so that the error names the right file.
    let signer = provider.key_provider.load_private_key(private_key.clone_key()).map_err(|e| {
        bad("key", key, &format!("it is not a usable Ed25519, ECDSA or RSA key: {e}"))
    })?;
    rustls::sign::CertifiedKey::new(chain.clone(), signer).keys_match().or_else(|e| match e {
        rustls::Error::InconsistentKeys(rustls::InconsistentKeys::Unknown) => Ok(()),
        rustls::Error::InconsistentKeys(_) => Err(bad(
            "key",
            key,
            &format!("it does not belong to the certificate in {}", cert.display()),
        )),
        e => Err(bad("cert", cert, &e)),
    })?;
    let configs = DeviceServer::for_anchors(&roots.roots, chain.clone(), private_key.clone_key())
        .and_then(|devices| Configs::new(provider, roots, chain.clone(), private_key, devices))
        .map_err(|e| bad("cert", cert, &e))?;
    let expiry = Expiry::of(cert.to_owned(), &chain, &*configs.verifier);
    Ok((configs, expiry))
}

fn certificates_in(option: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let pem = read_file(option, path)?;
    let certificates = CertificateDer::pem_slice_iter(&pem)
        .collect::<std::result::Result<Vec<_>, _>>()
        .map_err(|e| bad(option, path, &e))?;
    if certificates.is_empty() {
        return Err(bad(option, path, &"it contains no certificate in PEM format"));
    }
    Ok(certificates)
}

fn read_file(option: &str, path: &Path) -> Result<Vec<u8>> {
    fs::read(path).map_err(|e| bad(option, path, &e))
}

fn bad(option: &str, path: &Path, what: &dyn std::fmt::Display) -> Error {
    Error::invalid(format!("{option}=\"{}\" cannot be used: {what}", path.display()))
}
