//! A node's resource use, and its behavior when the host process closes descriptors, changes
//! directory, moves files, blocks signals, forks or reaches resource limits. Each test runs in its
//! own process.

#![cfg(unix)]

mod budget;
mod file_modes;
mod files;
mod fork;
mod idle;
mod leaks;
mod lock_queue;
mod logging;
mod open_files;
#[path = "../support/mod.rs"]
mod support;
mod threads;
