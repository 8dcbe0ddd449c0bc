//! [`PerProcess`]: a static value that a forked child does not inherit.

use std::sync::OnceLock;

use super::fork;

/// Gives each process its own default value. A child never uses or drops its parent's, whose locks
/// may be held by threads that it does not have.
#[derive(Default)]
pub struct PerProcess<T>(OnceLock<Box<Generation<T>>>);

struct Generation<T> {
    pid: u32,
    value: T,
    child: PerProcess<T>,
}

impl<T: Default> PerProcess<T> {
    pub const fn new() -> Self {
        PerProcess(OnceLock::new())
    }

    /// The value of the calling process.
    pub fn get(&self) -> &T {
        let pid = std::process::id();
        let create = || Box::new(Generation { pid, value: T::default(), child: PerProcess::new() });
        let generation = fork::once(&self.0, create);
        if generation.pid == pid { &generation.value } else { generation.child.get() }
    }
}
