//! [`Refusal`]: remembers that a device's cluster was replaced, so that its writes can never arrive.
//!
//! It is stored, because the device may be offline after its next start. It ends when a member
//! accepts the device, since another cluster may only have had an address for a while.

use quorumlite_base::error::{Error, ErrorCode, Result, WireError};

use crate::directory::outbox_files::OutboxFiles;
use crate::replica::uplink::UplinkState;

const FILE: &str = "refusal";
const TEMPORARY_FILE: &str = "refusal.new";

#[derive(Default)]
pub(super) struct Refusal {
    files: OutboxFiles,
    error: Option<Error>,
}

/// Whether the cluster can take this device's writes, if `uplink` tells. A revoked token or an old
/// version does not: another token or an upgrade delivers them.
pub(super) fn verdict(uplink: &UplinkState) -> Option<Result<()>> {
    if uplink.connection.is_some() {
        return Some(Ok(()));
    }
    let error = uplink.error.clone()?;
    matches!(error.code(), ErrorCode::ForbiddenCluster | ErrorCode::CorruptionHistory)
        .then_some(Err(error))
}

impl Refusal {
    /// Blocks.
    pub(super) fn open(files: OutboxFiles) -> Result<Refusal> {
        let error = files.load::<WireError>(FILE)?.map(Error::from);
        Ok(Refusal { files, error })
    }

    /// Takes a [`verdict`]. It holds in this run even if it cannot be stored. Blocks.
    pub(super) fn update(&mut self, verdict: Result<()>) -> Result<()> {
        let old = std::mem::replace(&mut self.error, verdict.err());
        match (old, &self.error) {
            (None, Some(error)) => {
                tracing::warn!(%error, "this device accepts no more writes");
                self.files.create_folder()?;
                self.files.save(FILE, TEMPORARY_FILE, &WireError::from(error))
            }
            (Some(_), None) => {
                self.files.remove(FILE)?;
                self.files.sync()
            }
            _ => Ok(()),
        }
    }

    pub(super) fn check(&self) -> Result<()> {
        let Some(error) = &self.error else { return Ok(()) };
        let message = format!(
            "this device cannot deliver writes, because its cluster was recovered, restored or \
             replaced: save those in the outbox, sign out with discard_pending, and open it again \
             with new credentials. The cluster has answered: {}",
            error.message()
        );
        Err(Error::new(error.code(), message))
    }
}
