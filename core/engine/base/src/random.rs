//! Random identifiers.

use crate::env;
use crate::error::{Error, ErrorCode, Result};

/// A random ID for a short-lived object.
pub fn random_u64() -> Result<u64> {
    env::random::u64().map_err(no_randomness)
}

/// A random 128-bit ID.
pub fn random_id() -> Result<[u8; 16]> {
    let mut id = [0; 16];
    env::random::fill(&mut id).map_err(no_randomness)?;
    Ok(id)
}

fn no_randomness(e: env::random::Error) -> Error {
    Error::new(ErrorCode::Internal, format!("cannot get random bytes from the system: {e}"))
}

/// A name for a node that was opened without `node_id`.
pub fn random_node_id() -> Result<String> {
    Ok(format!("node-{:08x}", env::random::u32().map_err(no_randomness)?))
}
