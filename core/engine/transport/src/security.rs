//! [`Security`]: plain TCP or mutual TLS.

use std::path::PathBuf;

/// How the connections between nodes are protected.
#[derive(Clone, PartialEq, Eq, Default)]
pub enum Security {
    /// Plain TCP: only on loopback, unless `Config::insecure` is set.
    #[default]
    Plain,
    /// Mutual TLS from shared secrets: the one that this node presents, and others that it accepts.
    Secret(String, Vec<String>),
    /// Mutual TLS with user-provided certificates (PEM files).
    Certificates {
        /// Certificates of the authority that signed every node's certificate.
        ca: PathBuf,
        /// This node's certificate chain.
        cert: PathBuf,
        /// This node's private key.
        key: PathBuf,
    },
    /// A device's token. Such a node only dials.
    Token(String),
}

impl std::fmt::Debug for Security {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The secret itself must never reach a log.
        f.write_str(match self {
            Security::Plain => "Plain",
            Security::Secret(..) => "Secret(..)",
            Security::Certificates { .. } => "Certificates(..)",
            Security::Token(_) => "Token(..)",
        })
    }
}
