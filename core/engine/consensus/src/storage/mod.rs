//! openraft's storage traits, implemented on the segment log and SQLite.

pub(super) mod export;
pub(super) mod log_store;
pub(super) mod shutdown;
pub(super) mod state_machine;
#[cfg(test)]
mod tests;
