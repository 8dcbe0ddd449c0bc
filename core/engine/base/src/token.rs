//! Device tokens, as the transport, the state machine and applications see them.

/// What a device may do with its token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rights {
    /// Keeps a replica of the token's databases.
    Read,
    /// Also inserts, updates and deletes rows in any of their tables.
    Write,
}

enum_names!(Rights, ConfigInvalid, "rights" { Read = "read", Write = "write" });

/// A device token that was issued and not revoked. The token itself is not stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenInfo {
    /// The name of the device.
    pub name: String,
    /// What the device may do in `databases`.
    pub rights: Rights,
    /// When the token was issued, in milliseconds since 1970 by the leader's clock.
    pub issued_at_ms: u64,
    /// When the token expires or has expired, in milliseconds since 1970, if ever.
    pub expires_at_ms: Option<u64>,
    /// The names and patterns of the databases that the device may use.
    pub databases: Vec<String>,
    /// The names and patterns of the databases that it may only read.
    pub read_only: Vec<String>,
    /// When the device was last connected, in milliseconds since 1970, if ever. The true time may
    /// be up to 6 minutes later.
    pub last_seen_at_ms: Option<u64>,
    /// How many commits of its databases the device lacked then. For a device that needed a new
    /// copy, this is an upper bound, which counts the log entries of all databases.
    pub lag: Option<u64>,
    /// The option `device_label` that the device had then. The device chooses this text freely.
    pub label: Option<String>,
}

serialize_fields!(TokenInfo: name, rights, issued_at_ms, expires_at_ms, databases, read_only, last_seen_at_ms, lag, label);

/// The longest label of a device, in bytes.
pub const MAX_LABEL_BYTES: usize = 128;

/// Whether a device may have this label, which is one short line.
pub fn is_valid_label(label: &str) -> bool {
    label.len() <= MAX_LABEL_BYTES && !label.contains(char::is_control)
}

/// A caller that has presented a token instead of the cluster's credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Device {
    /// The log index at which the name was first issued. Renewing keeps it; revoking does not.
    pub id: u64,
    /// The token's name.
    pub name: String,
    /// The SHA-256 hash of the token's key. Every member has it.
    pub key_hash: [u8; 32],
}
