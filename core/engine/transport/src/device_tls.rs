//! TLS between a device and a member. Only the member has a certificate; the device sends its key
//! afterwards, in the hello.
//!
//! The device offers a [pre-authentication token](crate::preauth) for each authority that it
//! trusts, keyed with the authority's public key. This selects the member's certificate during a
//! rotation. Each accepted hello then replaces the device's authorities with the member's.

use std::sync::Arc;

use quorumlite_base::error::{Error, Result};
use quorumlite_base::sync::Mutex;
use rustls::client::Resumption;
use rustls::pki_types::TrustAnchor;
use rustls::{ClientConfig, RootCertStore};

use crate::Local;
use crate::preauth::TokenKey;
use crate::tls_config::provider;
use crate::token::{Token, from_text, to_text};
use crate::wire::{Authority, Credential, StoredAuthorities};

/// A device's side.
pub(super) struct DeviceClient {
    /// It is locked before `trusted`.
    token: Mutex<Token>,
    trusted: Mutex<Trusted>,
}

impl DeviceClient {
    pub(super) fn new(token: Token) -> Result<DeviceClient> {
        let trusted = Mutex::new(Trusted::new(token.trust.authorities.clone())?);
        Ok(DeviceClient { token: Mutex::new(token), trusted })
    }

    /// Uses `token` for later connections, and trusts its authorities.
    pub(super) fn replace_token(&self, token: Token) -> Result<()> {
        let trusted = Trusted::new(token.trust.authorities.clone())?;
        let mut current = self.token.lock();
        *self.trusted.lock() = trusted;
        *current = token;
        Ok(())
    }

    pub(super) fn credential(&self) -> Credential {
        self.token.lock().credential.clone()
    }

    /// Whether a member's certificate must name the host that was dialled.
    pub(super) fn checks_host_names(&self) -> bool {
        self.token.lock().trust.host_names
    }

    pub(super) fn config(&self) -> Arc<ClientConfig> {
        self.trusted.lock().config.clone()
    }

    pub(super) fn protocols(&self) -> Vec<Vec<u8>> {
        let issue = |authority: &Authority| TokenKey::for_devices(&authority.public_key).issue();
        self.trusted.lock().authorities.iter().filter_map(issue).collect()
    }

    /// Trusts the authorities that were last stored for this token, if any.
    pub(super) fn load(&self, local: &dyn Local) -> Result<()> {
        if let Some(text) = local.stored_authorities()
            && let Some(stored) = from_text::<StoredAuthorities>(&text)
            && let token = self.token.lock()
            && stored.key_hash == token.credential.key_hash()
        {
            *self.trusted.lock() = Trusted::new(stored.authorities)?;
        }
        Ok(())
    }

    /// Stores the `authorities` of an authenticated member for later connections.
    pub(super) fn store(&self, local: &dyn Local, authorities: Vec<Authority>) {
        if self.trusted.lock().authorities != authorities {
            let key_hash = self.credential().key_hash().to_vec();
            local.store_authorities(&to_text(&StoredAuthorities { key_hash, authorities }));
        }
    }
}

struct Trusted {
    authorities: Vec<Authority>,
    config: Arc<ClientConfig>,
}

impl Trusted {
    fn new(authorities: Vec<Authority>) -> Result<Trusted> {
        let anchors = authorities.iter().cloned().map(|authority| TrustAnchor {
            subject: authority.subject.into(),
            subject_public_key_info: authority.public_key.into(),
            name_constraints: authority.name_constraints.map(Into::into),
        });
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|e| Error::invalid(e.to_string()))?
            .with_root_certificates(anchors.collect::<RootCertStore>())
            .with_no_client_auth();
        config.resumption = Resumption::disabled();
        Ok(Trusted { authorities, config: Arc::new(config) })
    }
}
