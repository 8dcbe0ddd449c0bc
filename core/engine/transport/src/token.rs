//! [`Token`]: a device's credential, and the certificate authorities by which it recognizes
//! members.
//!
//! The key is random, so its hash, which every replica has, reveals nothing. No secret of a member
//! can be derived from a token, except by guessing a weak `secret` from its authority's public key.

use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use prost::Message;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::token::Rights;
use sha2::{Digest, Sha256};

use crate::wire::{Authority, Credential, TokenContent};

/// Names the format, and lets secret scanners find tokens.
const PREFIX: &str = "qlt1_";
const CHECKSUM_BYTES: usize = 4;

/// A parsed device token. It is a secret, so only [`Token::encode`] prints it.
#[derive(Clone)]
pub struct Token {
    pub credential: Credential,
    /// See [`Device::id`](quorumlite_base::token::Device::id).
    pub device_id: u64,
    /// For the device's information. Members use the replicated rights.
    pub rights: Rights,
    /// Likewise.
    pub databases: Vec<String>,
    /// Likewise.
    pub read_only: Vec<String>,
    pub trust: Trust,
}

/// How a device authenticates members.
#[derive(Clone, PartialEq)]
pub struct Trust {
    pub(crate) authorities: Vec<Authority>,
    /// Certificates must name the host that was dialled.
    pub(crate) host_names: bool,
}

impl Credential {
    /// What the cluster stores in place of the key.
    pub fn key_hash(&self) -> [u8; 32] {
        Sha256::digest(&self.key).into()
    }
}

impl Token {
    /// The text for the `token` option. It needs no escaping in a URL or a shell.
    pub fn encode(self) -> String {
        let content = TokenContent {
            credential: Some(self.credential),
            authorities: self.trust.authorities,
            host_names: self.trust.host_names,
            device_id: self.device_id,
            may_write: self.rights == Rights::Write,
            databases: self.databases,
            read_only: self.read_only,
        };
        format!("{PREFIX}{}", to_text(&content))
    }
}

impl FromStr for Token {
    type Err = Error;

    fn from_str(text: &str) -> Result<Token> {
        let parse = || {
            let TokenContent {
                credential,
                authorities,
                host_names,
                device_id,
                may_write,
                databases,
                read_only,
            } = from_text(text.trim().strip_prefix(PREFIX)?)?;
            let rights = if may_write { Rights::Write } else { Rights::Read };
            let trust = Trust { authorities, host_names };
            Some(Token { credential: credential?, device_id, rights, databases, read_only, trust })
        };
        parse().ok_or_else(|| {
            let message = "the token is incomplete or damaged: pass the whole text that \
                           issue_token() returned";
            Error::invalid(message)
        })
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({:?})", self.credential.name)
    }
}

/// Base64 of the message and a checksum.
pub(crate) fn to_text(message: &impl Message) -> String {
    let bytes = message.encode_to_vec();
    URL_SAFE_NO_PAD.encode([&bytes[..], &Sha256::digest(&bytes)[..CHECKSUM_BYTES]].concat())
}

pub(crate) fn from_text<M: Message + Default>(text: &str) -> Option<M> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    let (bytes, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>()?;
    M::decode(bytes).ok().filter(|_| Sha256::digest(bytes).starts_with(checksum))
}
