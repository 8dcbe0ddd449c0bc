//! What each handle has for itself, wherever its node runs.

mod write_failures;
pub(crate) mod write_queue;
