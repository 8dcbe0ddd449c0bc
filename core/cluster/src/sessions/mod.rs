//! Serves the SQLite connections of all processes on this machine.

pub(crate) mod grace_period;
pub(crate) mod instance;
pub(crate) mod local_link;
pub(crate) mod session;
pub(crate) mod socket;
pub(crate) mod takeover;
