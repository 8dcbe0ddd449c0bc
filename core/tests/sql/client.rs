//! The tests of sessions again, with each standalone node reached through its socket.

#![allow(clippy::duplicate_mod, reason = "the same tests run in the owner and in a client")]

#[path = "sessions.rs"]
mod sessions;
#[path = "temporary.rs"]
mod temporary;

fn config(dir: &std::path::Path) -> quorumlite::Config {
    crate::config(dir).through_socket(true)
}
