//! [`Process`]: tells a forked child from its parent.

use super::fork;

/// The process that has created this value.
pub struct Process {
    forks: u64,
    id: u32,
}

impl Process {
    pub fn current() -> Process {
        Process { forks: fork::count(), id: std::process::id() }
    }

    /// Whether the caller runs in that process. This needs a system call only after a fork.
    pub fn is_current(&mut self) -> bool {
        let forks = fork::count();
        if forks != self.forks && self.id == std::process::id() {
            self.forks = forks;
        }
        forks == self.forks
    }
}
