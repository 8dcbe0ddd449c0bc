//! [`CommandExit`]: tells the threads that watch a command whether its first process has exited.
//!
//! The daemons that it has left take its place in the tree of processes, so `/proc` cannot tell.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

#[derive(Clone, Default)]
pub struct CommandExit(Arc<AtomicBool>);

impl CommandExit {
    pub fn record(&self) {
        self.0.store(true, SeqCst);
    }

    #[cfg(target_os = "linux")]
    pub fn has_happened(&self) -> bool {
        self.0.load(SeqCst)
    }
}
