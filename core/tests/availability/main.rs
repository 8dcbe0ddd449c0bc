//! Whether calls go on, and how long they wait, when a leader fails, a member is suspended and strangers attack.

mod failover;
#[cfg(unix)]
mod hostile_network;
mod strangers;
#[path = "../support/mod.rs"]
mod support;
mod suspended_learner;
#[cfg(unix)]
mod transactions;

use tokio::sync::RwLock;

/// What these tests measure depends on what else the machine does. So each has it for itself; only those that
/// mostly wait share it.
static MACHINE: RwLock<()> = RwLock::const_new(());
