//! The limits on the size of one write, which keep it within a message.

use quorumlite_base::error::{Error, ErrorCode, Result};

/// The largest write, in bytes of SQL and parameters.
pub const MAX_COMMAND_BYTES: usize = 16 << 20;
/// The limit on the encoded rows with which a write from an outbox is compared, in bytes.
pub(crate) const MAX_CHANGES_BYTES: usize = 12 << 20;
/// The most statements in one write.
pub const MAX_STATEMENTS: usize = 100_000;

/// Rejects a write that exceeds the size limits.
pub fn check_size(bytes: usize, statements: usize) -> Result<()> {
    if bytes <= MAX_COMMAND_BYTES && statements <= MAX_STATEMENTS {
        return Ok(());
    }
    let message = format!(
        "a write is limited to {MAX_COMMAND_BYTES} bytes and {MAX_STATEMENTS} statements, but this \
         one has {bytes} bytes and {statements} statements; split it into several"
    );
    Err(Error::new(ErrorCode::BusyCommandTooLarge, message).with_retryable(false))
}
