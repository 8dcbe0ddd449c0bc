//! Replaces `leftovers.rs` on systems other than Linux, where `run` cannot see what a process does.

use std::path::Path;

use super::command_exit::CommandExit;

pub struct Leftovers;

impl Leftovers {
    pub fn new(_: &Path) -> Leftovers {
        Leftovers
    }

    pub fn idle(&mut self, _: &CommandExit) -> Option<String> {
        None
    }
}
